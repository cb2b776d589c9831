#!/usr/bin/env bash
# Runs coverage-guided fuzzing. Usage: run.sh TARGET|all SECONDS
#
# Requires stable Rust and a C++ compiler. Coverage comes from LLVM's built-in instrumentation pass.
#
# Prints one line per target: inputs run and coverage, or the failure. Exits with 1 if an input
# failed, or if a target did not finish or reported no coverage. The minimized corpus is saved to
# corpus/TARGET.pack and failing inputs to corpus/TARGET.broke.pack. `cargo test -p fuzz` runs both.
set -euo pipefail
cd "$(dirname "$0")"

wanted=${1:?run.sh TARGET|all SECONDS}
seconds=${2:?run.sh TARGET|all SECONDS}
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/../../../target}/fuzz"
export CARGO_INCREMENTAL=0
# The flags that cargo-fuzz uses with --sanitizer none. All of them work on stable Rust.
export RUSTFLAGS="-Cpasses=sancov-module
    -Cllvm-args=-sanitizer-coverage-level=4
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters
    -Cllvm-args=-sanitizer-coverage-pc-table
    -Cllvm-args=-sanitizer-coverage-trace-compares"

engine=${ENGINE:-}
if [ -z "$engine" ]; then
    host=$(rustc -vV | sed -n 's/^host: //p')
    # --target keeps RUSTFLAGS away from build scripts, which do not link to libFuzzer.
    (cd engine && cargo build --quiet --release --locked --target "$host")
    engine="$CARGO_TARGET_DIR/$host/release/fuzz-engine"
fi

# Fuzzes one target and saves its corpus.
run() {
    local target=$1 found="$CARGO_TARGET_DIR/found/$1" inputs="$CARGO_TARGET_DIR/inputs/$1" log least runs coverage
    log="$found/log"
    least="$CARGO_TARGET_DIR/least/$1"
    rm -rf "$least" "$found"
    mkdir -p "$inputs" "$least" "$found" corpus
    "$engine" --target="$target" --fill="$inputs"
    nice -n 10 "$engine" --target="$target" "$inputs" -max_total_time="$seconds" -max_len=16384 -timeout=10 \
        -rss_limit_mb=2048 -print_final_stats=1 -artifact_prefix="$found/" >"$log" 2>&1 || true
    runs=$(sed -n 's/^stat::number_of_executed_units: *//p' "$log")
    coverage=$(grep -o 'cov: [0-9]* ft: [0-9]*' "$log" | tail -1)
    if compgen -G "$found/*-*" >/dev/null; then
        grep -A3 'panicked at\|ERROR: libFuzzer' "$log" | head -8 >&2
        # Save the input, so that this crate's tests fail until the bug is fixed.
        mkdir "$found/broke" && mv "$found"/*-* "$found/broke/" &&
            "$engine" --target="$target" --add="$found/broke" --into="corpus/$target.broke.pack" ||
            echo "could not save the failing input for $target; it is in $found" >&2
        echo "$target: failing input in corpus/$target.broke.pack"
        return 1
    fi
    if [ -z "$runs" ] || [ -z "$coverage" ]; then
        tail -n 5 "$log" >&2
        echo "$target: did not finish, or reported no coverage"
        return 1
    fi
    echo "$target: $runs inputs in $seconds s, $coverage"
    # If minimization fails, leave the saved corpus unchanged.
    "$engine" --target="$target" -merge=1 -max_len=16384 "$least" "$inputs" >/dev/null 2>&1 &&
        "$engine" --target="$target" --pack="$least" --into="corpus/$target.pack" ||
        { echo "could not minimize the corpus of $target; the saved corpus is unchanged" >&2 && return 1; }
}

targets=$wanted
if [[ $wanted == all ]]; then
    targets=$("$engine")
fi
failed=0
for target in $targets; do
    run "$target" || failed=1
done
exit $failed
