#!/usr/bin/env bash
# Builds the Python SDK, installs the wheel in a new virtual environment, and tests it: static checks, unit tests,
# the examples, and chats whose site is killed.
#
# Usage: tests/interop/sdk-python/run.sh ANTIPHON_BINARY
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}") port=${ANTIPHON_TEST_PORT:-32000}
here=$(dirname "$(realpath "$0")")
sdk=$(realpath "$here/../../../sdk/python")
export PYTHONDONTWRITEBYTECODE=1 PIP_DISABLE_PIP_VERSION_CHECK=1
. "$here/../three-nodes.sh"

python3 -m venv "$work/venv"
PATH="$work/venv/bin:$PATH"
pip wheel --quiet --no-deps --wheel-dir "$work" "$sdk"
pip install --quiet "$work"/antiphon_sdk-*.whl
# At this point, the environment has only the declared dependencies.
python -c 'import antiphon'
pip install --quiet grpcio-tools==1.86.0 mypy==2.5.0 ruff==0.17.8 standardwebhooks==1.4.2 types-protobuf

cd "$sdk"
python generate.py --check
ruff check --no-cache --config pyproject.toml . "$here"
ruff format --no-cache --config pyproject.toml --check . "$here"
mypy --cache-dir "$work/mypy" src generate.py
# These use the types of the installed package.
mypy --cache-dir "$work/mypy" examples tests "$here/check.py"
timeout 300 python -m unittest discover --start-directory tests

# The channel account `web-us` is at iad, the third site.
ANTIPHON_TOKEN=$admin_token HOME_URL=${urls[2]} HOME_PID=${pids[2]} OTHER_URL=${urls[0]} \
    timeout 300 python "$here/check.py" --verbose
