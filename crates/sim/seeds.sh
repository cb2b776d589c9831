#!/usr/bin/env bash
# Runs seeds, a process for each, and says which failed.
#
#   crates/sim/seeds.sh FIRST COUNT [HOURS] [--ledger]
#
# HOURS are simulated hours of faults for each seed, 0.25 where nothing is said. JOBS processes run at a time, as many
# as there are processors. After SECONDS_MAX, if that is set, no further seed begins: the last line says how many that
# left out, and fewer than SEEDS_MIN, 1 where nothing is said, are a failure. A seed may take SEED_SECONDS_MAX; where
# nothing is said, 20 minutes and half its simulated hours.
# With --ledger a line is added to LEDGER.md beside this script. Of a failed seed the first violation is shown, with the
# command that replays it; all that it printed is kept in the folder that the last line names. Exit code 1 when a seed
# failed, when one that had the time did not run to its end, and when too few did.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
first=${1:?the first seed}
count=${2:?how many seeds}
shift 2
hours=0.25
ledger=false
for word in "$@"; do
    case $word in
    --ledger) ledger=true ;;
    *) hours=$word ;;
    esac
done
jobs=${JOBS:-$(nproc)}
cd "$here/../.."
if [ -z "${SIM:-}" ]; then
    cargo build --quiet --release -p sim
    SIM=${CARGO_TARGET_DIR:-target}/release/sim
fi
kept=$(mktemp -d)
until=$(($(date +%s) + ${SECONDS_MAX:-86400}))
seconds_max=${SEED_SECONDS_MAX:-$(awk -v hours="$hours" 'BEGIN { printf "%d", 1200 + hours * 1800 }')}
: >"$kept/ended"
: >"$kept/late"

# Runs one seed, unless the time is over. Only a run that came to its end says so in its last line.
one() {
    local seed=$1 out="$kept/$1.txt" code=0 last shown
    if [ "$(date +%s)" -ge "$until" ]; then
        echo "$seed" >>"$kept/late"
        return
    fi
    timeout "$seconds_max" "$SIM" --seed "$seed" --hours "$hours" >"$out" 2>&1 || code=$?
    last=$(tail -n 1 "$out")
    if [[ $last != "seed $seed hours "* ]]; then
        echo "seed $seed did not run to its end, code $code: $last"
        return
    fi
    echo "$last" >>"$kept/ended"
    if [ "$code" -eq 0 ]; then
        rm "$out"
    else
        # What is kept here is gone with the machine of a gate: the log has to say what broke, of whom, and how to see it
        # again. The first violation is what counts.
        shown=$(awk '/^violation/ { found++ } found == 1 || /^replay/' "$out")
        printf 'seed %s failed: %s\n' "$seed" "${shown:-$last}"
        mv "$out" "$kept/failed-$seed.txt"
    fi
}
export -f one
export SIM hours kept until seconds_max
# Whatever ends a process here, the seeds that are missing below tell.
seq "$first" $((first + count - 1)) | xargs -P "$jobs" -I{} bash -c 'one "$@"' _ {} || true

failed=$(find "$kept" -name 'failed-*' | wc -l)
total=$(awk '{ sum += $4 } END { printf "%.2f", sum }' "$kept/ended")
ran=$(wc -l <"$kept/ended")
late=$(wc -l <"$kept/late")
missing=$((count - ran - late))
told="$ran of $count seeds, $total simulated hours, $failed failed"
[ "$late" -eq 0 ] || told+=", $late not begun within $SECONDS_MAX s"
[ "$missing" -eq 0 ] || told+=", $missing DID NOT RUN TO THEIR END"
[ "$ran" -ge "${SEEDS_MIN:=1}" ] || told+=", FEWER THAN $SEEDS_MIN"
echo "$told, kept in $kept"
if "$ledger"; then
    commit=$(git rev-parse --short HEAD)
    seeds="$first to $((first + count - 1))"
    [ "$ran" -eq "$count" ] || seeds+=", $ran of them"
    echo "| $(date -u +%F) | $commit | $seeds | $total | $failed |" >>"$here/LEDGER.md"
fi
[ "$failed" -eq 0 ] && [ "$missing" -eq 0 ] && [ "$ran" -ge "$SEEDS_MIN" ]
