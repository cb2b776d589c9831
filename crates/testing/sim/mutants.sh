#!/usr/bin/env bash
# Enables mutants (deliberate bugs) one at a time and reports the first seed that detects each.
#
#   crates/testing/sim/mutants.sh [NAME...] [--few N] [--seeds N] [--hours H]
#
# A seed detects a mutant if it reports a violation with the mutant enabled and passes without it. The script saves
# that seed in mutant-seeds.txt, and tries it first the next time.
#
#   NAME...      Mutants to test. Default: all that `sim --mutants` lists.
#   --few N      Test only N mutants, rotating through the list daily. Intended for a separate CI job.
#   --seeds N    Try seeds 1 to N for each mutant, after its seed in mutant-seeds.txt. Default: 100.
#   --hours H    Simulated hours of faults per seed. Default: what the mutant needs.
#
# Environment:
#   JOBS         Mutants to test in parallel. Default: 1.
#   SECONDS_MAX  Start no further mutant after this many seconds. The last line counts those skipped.
#   SEEDS_FILE   The file of saved seeds. Default: mutant-seeds.txt.
#   SIM          Path of the `sim` binary. Default: build it.
#
# Exits with 1 if a mutant was not detected, a seed failed without a mutant, or no mutant was tested.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
seeds=100
hours=""
few=0
names=()
while [ $# -gt 0 ]; do
    case $1 in
    --seeds) seeds=${2:?--seeds needs a number} && shift ;;
    --hours) hours=${2:?--hours needs a number} && shift ;;
    --few) few=${2:?--few needs a number} && shift ;;
    *) names+=("$1") ;;
    esac
    shift
done
jobs=${JOBS:-1}
seeds_file=$(realpath "${SEEDS_FILE:-$here/mutant-seeds.txt}")
cd "$here/../../.."
if [ -z "${SIM:-}" ]; then
    cargo build --quiet --release -p sim --features mutants
    SIM=${CARGO_TARGET_DIR:-target}/release/sim
fi
list=$("$SIM" --mutants)
if [ ${#names[@]} -eq 0 ]; then
    mapfile -t names < <(cut -f1 <<<"$list")
    if [ "$few" -gt 0 ] && [ "$few" -lt ${#names[@]} ]; then
        from=$(($(date +%s) / 86400 * few % ${#names[@]}))
        names=("${names[@]:from}" "${names[@]:0:from}")
        names=("${names[@]:0:few}")
    fi
fi
for name in "${names[@]}"; do
    grep -qP "^$name\t" <<<"$list" || { echo "unknown mutant: $name" >&2 && exit 2; }
done
deadline=$(($(date +%s) + ${SECONDS_MAX:-864000}))
logs=$(mktemp -d)
touch "$logs/tested" "$logs/found" "$logs/failed"

# Usage: simulate SEED HOURS FAULTS [ARGUMENT...]
# The timeout only ends a run that hangs. The longest runs take several minutes.
simulate() {
    timeout 1800 "$SIM" --seed "$1" --hours "$2" --faults "$3" "${@:4}" 2>&1
}

# Succeeds if the seed passes without any mutant. Otherwise its violation cannot be attributed to one. Results are cached.
passes_without_mutant() (
    seed=$1 hours=$2 faults=$3 control="$logs/control-$1-$2-$3"
    exec 9>"$control.lock" && flock 9
    if [ ! -e "$control" ]; then
        if simulate "$seed" "$hours" "$faults" >"$control.txt"; then
            echo passed >"$control"
        else
            echo "seed $seed ($hours h) fails without any mutant: see $control.txt" | tee -a "$logs/failed" >&2
            echo failed >"$control"
        fi
    fi
    [ "$(cat "$control")" = passed ]
)

# Prints the first invariant that a run's output reports as violated.
violated_rule() {
    local rule
    rule=$(sed -n 's/^violation: //p' "$1" | head -n 1)
    [ "$rule" != "state machine invariants" ] || rule=$(sed -n 's/^ *rule: //p' "$1" | head -n 1)
    echo "$rule"
}

# Prints the seeds to try for a mutant, each once.
seeds_for() {
    { sed -n "s/^$1 //p" "$seeds_file" && seq 1 "$seeds"; } | awk '!seen[$0]++'
}

# Usage: save_seed NAME SEED
# Replaces the file at once, so an interrupted run keeps its results, and other jobs never read half of it.
save_seed() (
    exec 9>"$logs/seeds.lock" && flock 9 && {
        sed -n '/^#/p' "$seeds_file"
        { sed "/^#/d; /^$1 /d" "$seeds_file" && echo "$1 $2"; } | LC_ALL=C sort
    } >"$seeds_file.new" && mv "$seeds_file.new" "$seeds_file"
)

# Runs one seed after another with a mutant enabled, until one detects it.
test_mutant() {
    local name=$1 out="$logs/$1.txt" row mutant_hours faults seed code tried=0
    [ "$(date +%s)" -lt "$deadline" ] || return 0
    echo "$name" >>"$logs/tested"
    row=$(grep -P "^$name\t" <<<"$list")
    mutant_hours=${hours:-$(cut -f2 <<<"$row" | awk '{ print $1 / 60 }')}
    faults=$(cut -f4 <<<"$row")
    for seed in $(seeds_for "$name"); do
        code=0 tried=$((tried + 1))
        simulate "$seed" "$mutant_hours" "$faults" --mutant "$name" >"$out" || code=$?
        if [ "$code" -eq 1 ] && grep -q '^violation' "$out" && passes_without_mutant "$seed" "$mutant_hours" "$faults"; then
            echo "$name found by seed $seed after $tried seeds: $(violated_rule "$out")"
            echo "$tried" >>"$logs/found"
            # The saved seeds are for each mutant's own length of run.
            [ -n "$hours" ] || save_seed "$name" "$seed"
            return
        fi
        if [ "$code" -gt 1 ]; then
            echo "$name: seed $seed exited with code $code: $(tail -n 1 "$out")" >&2
            # Fails the run at its end if the mutant is not the cause.
            passes_without_mutant "$seed" "$mutant_hours" "$faults" || true
        fi
    done
    echo "$name NOT FOUND in $tried seeds"
}
export -f simulate passes_without_mutant violated_rule seeds_for save_seed test_mutant
export SIM seeds_file logs list seeds hours deadline

# The first seed detects most mutants, so running one mutant's seeds in parallel would waste the others.
printf '%s\n' "${names[@]}" | xargs -P "$jobs" -I{} bash -c 'test_mutant "$@"' _ {}

tested=$(($(wc -l <"$logs/tested")))
missed=$((tested - $(wc -l <"$logs/found")))
failed=$(($(wc -l <"$logs/failed")))
median=$(sort -n "$logs/found" | awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }')
summary="$tested tested, $missed not found, median ${median:-0} seeds"
[ "$tested" -eq ${#names[@]} ] || summary+=", $((${#names[@]} - tested)) not started within $SECONDS_MAX s"
[ "$failed" -eq 0 ] || summary+=", $failed FAILED WITHOUT A MUTANT"
echo "$summary, logs in $logs"
[ "$missed" -eq 0 ] && [ "$failed" -eq 0 ] && [ "$tested" -gt 0 ]
