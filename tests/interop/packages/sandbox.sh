#!/usr/bin/env bash
# Runs a script in a throwaway copy of this system, with systemd as PID 1 and a private network.
#
# Usage: sandbox.sh DIR SCRIPT
#
# The copy is an overlay of the root file system whose changes stay in memory. The script starts in a read-only view of
# DIR. The kernel's settings are read-only, and none of this machine's services start.
set -euo pipefail

# Assembles the root file system in the current directory. Runs in a private mount namespace.
assemble() {
    mkdir upper scratch root
    mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=scratch root
    mount -t tmpfs -o mode=755 tmpfs root/dev
    mount -t tmpfs -o mode=755 tmpfs root/run
    for device in null zero full random urandom tty; do cp -a "/dev/$device" root/dev/; done
    mkdir root/dev/pts && mount -t devpts -o newinstance,ptmxmode=666 devpts root/dev/pts
    ln -s pts/ptmx /proc/self/fd root/dev/
    mount -t proc proc root/proc
    mount --bind -o ro root/proc/sys root/proc/sys
    mkdir root/packages && mount --bind -o ro "$directory" root/packages
    cp "$script" root/test.sh

    cp --remove-destination /etc/resolv.conf root/etc/resolv.conf
    printf '#!/bin/sh\nexit 101\n' | install /dev/stdin root/usr/sbin/policy-rc.d
    DEBIAN_FRONTEND=noninteractive TMPDIR=/tmp chroot root sh -c \
        'apt-get update && apt-get install --yes --no-install-recommends curl lintian needrestart procps' \
        >apt.log 2>&1 || { cat apt.log >&2 && exit 1; }
    rm root/usr/sbin/policy-rc.d

    rm -rf root/etc/systemd/system/* root/usr/lib/systemd/system/*.target.wants root/etc/fstab
    printf '[Unit]\nDefaultDependencies=no\nWants=systemd-journald.service dbus.socket\n' \
        >root/etc/systemd/system/sysinit.target
    printf '[Unit]\nRequires=sysinit.target\n' >root/etc/systemd/system/basic.target
}

# Becomes systemd. Runs as PID 1 of the new namespaces.
boot() {
    mount -t tmpfs tmpfs "$work" && cd "$work"
    assemble
    cd root && mkdir old && pivot_root . old && umount --lazy /old
    exec unshare --net sh -ec '
        mount -t sysfs -o ro sysfs /sys
        mount -t cgroup2 cgroup2 /sys/fs/cgroup
        exec env -i container=test setpriv --bounding-set=-audit_control,-sys_boot,-sys_module,-sys_rawio,-sys_time \
            /lib/systemd/systemd --unit=basic.target'
}

directory=$(realpath "$1") script=$(realpath "$2")
work=$(mktemp -d)
cgroup=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)
cgroup=$cgroup/antiphon-test-$$
mkdir "$cgroup"
export directory script work
export -f assemble boot
(
    echo "$BASHPID" >"$cgroup/cgroup.procs"
    exec unshare --mount --pid --uts --ipc --cgroup --kill-child bash -euo pipefail -c boot
) &
sandbox=$!

cleanup() {
    { echo 1 >"$cgroup/cgroup.kill" && wait "$sandbox"; } 2>/dev/null || true
    while grep --quiet 'populated 1' "$cgroup/cgroup.events"; do sleep 0.1; done
    find "$cgroup" -depth -type d -delete
    rmdir "$work"
}
trap cleanup EXIT

deadline=$((SECONDS + 600))
until init=$(pgrep --parent "$sandbox" --exact systemd) && [ -S "/proc/$init/root/run/systemd/private" ]; do
    if ! kill -0 "$sandbox" || ((SECONDS >= deadline)); then
        echo "systemd did not start" >&2
        exit 1
    fi
    sleep 0.5
done
(
    # A process that enters the sandbox must also be in one of its control groups.
    echo "$BASHPID" >"$cgroup/init.scope/cgroup.procs"
    exec nsenter --target "$init" --all env -i --chdir=/packages LC_ALL=C.UTF-8 \
        PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin bash /test.sh
)
