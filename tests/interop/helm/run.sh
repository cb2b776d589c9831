#!/usr/bin/env bash
# Installs the Helm chart into a real Kubernetes API server, and runs its pods as local processes.
#
# Usage: run.sh ANTIPHON_BINARY
#
# Needs root. No kubelet is involved. Installs Helm and Kubernetes from conda-forge with micromamba,
# unless they are on the PATH.
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}")
cd "$(dirname "$0")/../../.."
. .ci/common.sh
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

{ require ip iproute2 && require openssl openssl; } >/dev/null
if ! type helm kubectl kube-apiserver kube-controller-manager etcd >/dev/null 2>&1; then
    micromamba create --yes --quiet --prefix "$work/tools" --channel conda-forge \
        kubernetes-helm=4.2.0 kubernetes-server=1.34.3 kubernetes-client=1.34.3 etcd=3.4.16
    PATH=$work/tools/bin:$PATH
fi

deploy/docker/stage.sh "$antiphon" "$work/context"
PYTHONPATH=tests/interop/container unshare --net --mount --pid --fork --kill-child --mount-proc \
    python3 -B tests/interop/helm/check.py "$antiphon" "$work"
