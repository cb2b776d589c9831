#!/usr/bin/env bash
# Checks determinism: runs each seed twice in separate processes and compares the output byte for byte.
#
#   crates/testing/sim/twice.sh SEED [SEED ...]
#
# A third run without a log must end in the same way, because logging must not change a run.
# TRACE output from all libraries is about a gigabyte, so the runs print and compare its hash. Exits with 1 if two
# runs differ or a run reports a violation. HOURS sets the simulated hours of faults (default: 0.002).
set -euo pipefail
[ $# -gt 0 ] || { echo "usage: crates/testing/sim/twice.sh SEED [SEED ...]" >&2 && exit 2; }
cd "$(dirname "$0")/../../.."
if [ -z "${SIM:-}" ]; then
    cargo build --quiet --release -p sim
    SIM=${CARGO_TARGET_DIR:-target}/release/sim
fi
logs=$(mktemp -d)
trap 'rm -r "$logs"' EXIT

# Runs one seed and strips the speed from its output, because that depends on the machine.
run_seed() {
    "$SIM" --seed "$1" --hours "${HOURS:-0.002}" --log trace | sed '/^ran /s/ at .* real time//' >"$logs/$1-$2"
}

failed=0
for seed in "$@"; do
    code=0
    run_seed "$seed" first & first=$!
    run_seed "$seed" again || code=$?
    wait "$first" || code=$?
    if [ "$code" -ne 0 ] || ! grep -q '^logged ' "$logs/$seed-first"; then
        echo "seed $seed failed or produced no log:"
        cat "$logs/$seed-first"
        failed=1
    elif ! diff "$logs/$seed-first" "$logs/$seed-again"; then
        echo "seed $seed is NOT deterministic"
        failed=1
    elif ! "$SIM" --seed "$seed" --hours "${HOURS:-0.002}" | tail -n 1 | diff - <(tail -n 1 "$logs/$seed-first"); then
        echo "logging changes the run of seed $seed"
        failed=1
    else
        echo "seed $seed is deterministic: $(tail -n 1 "$logs/$seed-first")"
    fi
done
exit $failed
