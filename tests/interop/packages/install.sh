#!/usr/bin/env bash
# Follows docs/how-to/install.md with the Debian package, and then with the tarball. `sandbox.sh` runs this script in
# the directory of the packages.
set -euo pipefail
[ "$0" = /test.sh ] || { echo "this script changes the system; run it through run.sh" >&2 && exit 2; }

deb=$(echo antiphon_*.deb)
config=/etc/antiphon/antiphon.toml data=/var/lib/antiphon drop_ins=/etc/systemd/system/antiphon.service.d
examples=/usr/share/doc/antiphon/examples

fail() {
    echo "FAILED: $1" >&2
    journalctl --unit antiphon --lines 40 --no-pager >&2
    exit 1
}
trap 'fail "line $LINENO: $BASH_COMMAND"' ERR

as_node() { runuser -u antiphon -- "$@"; }
property() { systemctl show --value --property "$1" antiphon; }
has() { [ "$(property "$1")" = "$2" ]; }
differs() { [ "$(property "$1")" != "$2" ]; }
ready() { curl --silent --fail --output /dev/null http://127.0.0.1:7402/readyz; }
logged() { journalctl --unit antiphon --quiet --grep "$1" >/dev/null; }
await() {
    local deadline=$((SECONDS + 90))
    until "$@"; do
        ((SECONDS < deadline)) || fail "timed out: $*"
        sleep 0.2
    done
}
drop_in() {
    mkdir -p "$drop_ins" && cat >"$drop_ins/$1"
    systemctl daemon-reload
}
# Checks the files that both packages install under the prefix $1.
check_files() {
    cmp antiphon "$1/bin/antiphon" &&
        cmp THIRD-PARTY-NOTICES.txt "$1/share/doc/antiphon/THIRD-PARTY-NOTICES.txt" &&
        cmp antiphon-*.cdx.json "$1/share/doc/antiphon/sbom.cdx.json" &&
        man --where antiphon antiphon-join >/dev/null &&
        (source "$1/share/bash-completion/completions/antiphon" && complete -p antiphon >/dev/null) &&
        grep --quiet '^#compdef antiphon' "$1"/share/zsh/*/_antiphon &&
        grep --quiet '^complete -c antiphon' "$1/share/fish/vendor_completions.d/antiphon.fish"
}

systemctl start basic.target
lintian --allow-root --fail-on error,warning "$deb"
echo "ok: lintian"

dpkg --install "$deb" | grep 'antiphon start' >/dev/null
has UnitFileState enabled
has ActiveState inactive
[ -z "$(ls -A "$data")" ]
! systemctl start antiphon 2>/dev/null || fail "the service started without a configuration"
[ -z "$(systemd-analyze verify antiphon.service 2>&1)" ]
# The threshold is in tenths, so a score above 2.0 fails.
systemd-analyze security --offline=true --threshold=20 /usr/lib/systemd/system/antiphon.service | tail -n 1
check_files /usr
antiphon config check --config "$examples/antiphon.toml" --site fra
echo "ok: a fresh installation waits for its node"

# A filtered system call kills the process instead of failing, so that the test notices it.
printf '[Service]\nSystemCallErrorNumber=kill\n' | drop_in strict.conf
# This script runs as a unit, in which `start` would not create a node.
env -i PATH="$PATH" antiphon start 2>&1 | grep '^recovery key: antr_' >/dev/null
! logged antr_ || fail "the journal has the recovery key"
[ -z "$(find "$data" "$config" ! -user antiphon)" ]
curl --silent --fail --output /dev/null http://127.0.0.1:7402/healthz
await ready
pid=$(property MainPID)
[ "$(stat --format %U "/proc/$pid")" = antiphon ]
has Type notify
has WatchdogUSec 30s
has LimitNOFILE 65536
differs StatusText ''
ANTIPHON_TOKEN=$(as_node antiphon token admin --data "$data")
export ANTIPHON_TOKEN
antiphon site rename main fra
has MainPID "$pid"
antiphon routing apply "$examples/routing-minimal.toml" --yes >/dev/null
systemctl reload antiphon
await logged reload
await differs WatchdogTimestampMonotonic "$(property WatchdogTimestampMonotonic)"
echo "ok: the service starts, reloads and notifies the watchdog"

echo '# A local change.' >>/etc/default/antiphon
dpkg --install "$deb" | grep 'not restarted' >/dev/null
grep --quiet 'A local change' /etc/default/antiphon
needrestart -r a 2>&1 | grep 'systemctl restart antiphon.service' >/dev/null
has MainPID "$pid"
has NRestarts 0
echo "ok: neither an upgrade nor needrestart restarts the node"

install -d -o antiphon -g antiphon -m 0700 /var/backups/antiphon
antiphon backup configure --to /var/backups/antiphon >/dev/null
! antiphon backup create >/dev/null 2>&1 || fail "the service wrote outside its data directory"
has NRestarts 0
drop_in backup-directory.conf <"$examples/backup-directory.conf"
echo ANTIPHON_LISTEN_API=127.0.0.1:443 >>/etc/default/antiphon
systemctl restart antiphon
await ready
ANTIPHON_ADDR=127.0.0.1:443 antiphon backup create >/dev/null
[ -n "$(ls -A /var/backups/antiphon)" ]
has NRestarts 0
echo "ok: the drop-in allows a backup directory, and the unit port 443"

pid=$(property MainPID)
printf '[Service]\nTimeoutAbortSec=1s\n' | drop_in abort.conf
kill -STOP "$pid"
await has NRestarts 1
logged 'Watchdog timeout'
await ready
systemctl stop antiphon
has Result success
systemctl start antiphon
echo "ok: the watchdog restarts a frozen node, and the node stops cleanly"

dpkg --purge antiphon >/dev/null
has ActiveState inactive
[ ! -e /etc/default/antiphon ]
[ ! -L /etc/systemd/system/multi-user.target.wants/antiphon.service ]
dpkg --install "$deb" >/dev/null
has ActiveState active
await ready
antiphon routing diff "$examples/routing-minimal.toml" >/dev/null
echo "ok: a purge keeps the data, and installing on a configured machine starts the node"

dpkg --purge antiphon >/dev/null
mv "$data" /var/lib/first && mv /etc/antiphon /etc/first && rm -r "$drop_ins"
hash -r
tar --extract --file antiphon-*.tar.gz --directory /usr/local --strip-components 1 --no-overwrite-dir
userdel antiphon
useradd --system --user-group --home-dir "$data" --shell /usr/sbin/nologin antiphon
chown -R antiphon: /var/lib/first /etc/first
install -d -o antiphon -g antiphon -m 0750 /etc/antiphon
install -d -o antiphon -g antiphon -m 0700 "$data"
systemctl enable --quiet antiphon
systemd-run --quiet --uid antiphon --service-type notify antiphon serve --config /etc/first/antiphon.toml \
    --data /var/lib/first
await ready
command=$(antiphon site add sha --host http://127.0.0.1:7410 2>/dev/null)
${command#sudo } 2>&1 | grep 'site sha is ready' >/dev/null
[ "$(readlink "/proc/$(property MainPID)/exe")" = /usr/local/bin/antiphon ]
curl --silent --fail --output /dev/null http://127.0.0.1:7412/healthz
check_files /usr/local
echo "ok: a node from the tarball joins a cluster and runs as a service"
