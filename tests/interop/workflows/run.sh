#!/usr/bin/env bash
# Checks the GitHub workflows and issue forms. The workflows themselves run only on GitHub.
#
# Usage: run.sh
#
# Uses `actionlint` and `shellcheck` from the PATH, or else installs them from conda-forge with micromamba.
set -euo pipefail
cd "$(dirname "$0")/../../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if ! command -v actionlint >/dev/null || ! command -v shellcheck >/dev/null; then
    micromamba create --yes --quiet --prefix "$work/tools" --channel conda-forge actionlint=1.7.12 shellcheck
    PATH=$work/tools/bin:$PATH
fi
actionlint
shellcheck deploy/debian/{postinst,postrm,prerm}

python3 -m venv "$work/venv"
"$work/venv/bin/pip" install --quiet check-jsonschema==0.35.0
"$work/venv/bin/check-jsonschema" --quiet --builtin-schema github-issue-forms .github/ISSUE_TEMPLATE/*.yml
"$work/venv/bin/check-jsonschema" --quiet --builtin-schema github-actions .github/actions/*/action.yml

fail() { echo "FAILED: $1" >&2 && exit 1; }
grep --quiet 'run: \.ci/run$' .github/workflows/ci.yml || fail "ci.yml does not run .ci/run"
grep --quiet 'run: \.ci/full ' .github/workflows/nightly.yml || fail "nightly.yml does not run .ci/full"
grep --quiet -- '- cron: ' .github/workflows/nightly.yml || fail "nightly.yml has no schedule"
grep --quiet 'run: cargo xtask dist$' .github/workflows/release.yml || fail "release.yml builds no packages"
grep --quiet '\.ci/full --list' .github/workflows/nightly.yml || fail "nightly.yml does not run every part"
echo "workflows: ok"
