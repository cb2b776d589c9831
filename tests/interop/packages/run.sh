#!/usr/bin/env bash
# Packages the binary with `cargo xtask dist`, checks the packages, and installs them in a throwaway system that runs
# systemd as PID 1.
#
# Usage: run.sh ANTIPHON_BINARY
#        run.sh --packages DIR      checks the packages in DIR instead
#
# Needs root and Debian or Ubuntu with binutils and systemd installed. systemd does not have to be running.
set -euo pipefail

here=$(dirname "$(realpath "$0")")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if [ "${1:?usage: run.sh ANTIPHON_BINARY}" = --packages ]; then
    packages=$(realpath "${2:?usage: run.sh --packages DIR}") unlisted=()
else
    # A build of the whole workspace enables a feature of prost-reflect that the release build does not.
    unlisted=(logos)
    antiphon=$(realpath "$1") packages=$work/packages
    cd "$here/../../.."
    cargo build --quiet --locked -p xtask
    dist() { "${CARGO_TARGET_DIR:-target}/debug/xtask" dist --binary "$antiphon" --out "$1" >/dev/null; }
    dist "$packages"
    (umask 077 && dist "$work/again")
    diff "$packages/SHA256SUMS" "$work/again/SHA256SUMS"
    rm -r "$work/again"
    echo "ok: the packages are reproducible"
fi

(cd "$packages" && sha256sum --check --quiet SHA256SUMS)
diff <(awk '{ print $2 }' "$packages/SHA256SUMS" | sort) \
    <(find "$packages" -type f ! -name SHA256SUMS -printf '%P\n' | sort)
sections=$(readelf --section-headers --wide "$packages/antiphon")
if grep --extended-regexp '\.symtab|\.debug_(info|line)' <<<"$sections"; then
    echo "FAILED: the binary is not stripped" >&2 && exit 1
fi
echo "ok: every file has a checksum, and the binary is stripped"

python3 -m venv "$work/venv"
"$work/venv/bin/pip" install --quiet 'cyclonedx-python-lib[json-validation]==11.5.0'
"$work/venv/bin/python" "$here/check_sbom.py" "$packages" "${unlisted[@]}"

"$here/sandbox.sh" "$packages" "$here/install.sh"
echo "packages: ok"
