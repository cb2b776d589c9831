#!/usr/bin/env bash
# Runs a range of seeds, each in its own process, and reports those that fail.
#
#   crates/testing/sim/seeds.sh FIRST COUNT [HOURS]
#
#   HOURS             Simulated hours of faults per seed. Default: 0.25.
#
# Environment:
#   JOBS              Seeds to run in parallel. Default: the number of CPUs.
#   SECONDS_MAX       Start no further seed after this many seconds. The last line counts those skipped.
#   SEEDS_MIN         Fail if fewer seeds than this finish. Default: 1.
#   SEED_SECONDS_MAX  Timeout per seed. Default: 20 minutes plus half of the simulated time.
#   SIM               Path of the `sim` binary. Default: build it.
#
# For each failed seed, prints the first violation and a replay command. The full output is saved in the directory
# named on the last line. Exits with 1 if a seed failed, a started seed did not finish, or too few seeds finished.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
first=${1:?missing the first seed}
count=${2:?missing the number of seeds}
hours=${3:-0.25}
jobs=${JOBS:-$(nproc)}
cd "$here/../../.."
if [ -z "${SIM:-}" ]; then
    cargo build --quiet --release -p sim
    SIM=${CARGO_TARGET_DIR:-target}/release/sim
fi
logs=$(mktemp -d)
deadline=$(($(date +%s) + ${SECONDS_MAX:-86400}))
seconds_max=${SEED_SECONDS_MAX:-$(awk -v hours="$hours" 'BEGIN { printf "%d", 1200 + hours * 1800 }')}
: >"$logs/finished"
: >"$logs/skipped"

# Runs one seed, unless the deadline has passed. A run finished only if its last line is the summary line.
run_seed() {
    local seed=$1 out="$logs/$1.txt" code=0 last shown
    if [ "$(date +%s)" -ge "$deadline" ]; then
        echo "$seed" >>"$logs/skipped"
        return
    fi
    timeout "$seconds_max" "$SIM" --seed "$seed" --hours "$hours" >"$out" 2>&1 || code=$?
    last=$(tail -n 1 "$out")
    if [[ $last != "seed $seed hours "* ]]; then
        echo "seed $seed did not finish, exit code $code: $last"
        return
    fi
    echo "$last" >>"$logs/finished"
    if [ "$code" -eq 0 ]; then
        rm "$out"
    else
        # CI discards the saved output, so print the first violation and the replay command to the job log.
        shown=$(awk '/^violation/ { found++ } found == 1 || /^replay/' "$out")
        printf 'seed %s failed: %s\n' "$seed" "${shown:-$last}"
        mv "$out" "$logs/failed-$seed.txt"
    fi
}
export -f run_seed
export SIM hours logs deadline seconds_max
# Ignore the exit status: a killed process is counted as an unfinished seed below.
seq "$first" $((first + count - 1)) | xargs -P "$jobs" -I{} bash -c 'run_seed "$@"' _ {} || true

failed=$(find "$logs" -name 'failed-*' | wc -l)
total=$(awk '{ sum += $4 } END { printf "%.2f", sum }' "$logs/finished")
ran=$(wc -l <"$logs/finished")
skipped=$(wc -l <"$logs/skipped")
missing=$((count - ran - skipped))
summary="$ran of $count seeds, $total simulated hours, $failed failed"
[ "$skipped" -eq 0 ] || summary+=", $skipped not started within $SECONDS_MAX s"
[ "$missing" -eq 0 ] || summary+=", $missing DID NOT FINISH"
[ "$ran" -ge "${SEEDS_MIN:=1}" ] || summary+=", FEWER THAN $SEEDS_MIN"
echo "$summary, logs in $logs"
[ "$failed" -eq 0 ] && [ "$missing" -eq 0 ] && [ "$ran" -ge "$SEEDS_MIN" ]
