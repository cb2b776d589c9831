#!/usr/bin/env bash
# Makes the current schemas and record kinds the baseline for later changes. Run it only for a release.
#
# Uses the build and the tools of `.ci/run`.
set -euo pipefail
cd "$(dirname "$0")/../../.."
. .ci/common.sh

golden=tests/data/golden
python3 .ci/breaking.py "$buf" --freeze
rm -f "$golden"/records/*.txt "$golden/event-types.txt"
UPDATE_GOLDEN=1 with_clippy cargo test --workspace --lib --locked --quiet golden_records_test
