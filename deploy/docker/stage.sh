#!/usr/bin/env bash
# Prepares the build context of the container image in a new directory.
#
# Usage: stage.sh ANTIPHON_BINARY DIRECTORY
#
# The shared libraries and the CA certificates come from this machine, which must run Debian 12,
# Ubuntu 22.04 or a later release, and must be able to run the binary.
set -euo pipefail
umask 022

usage="usage: stage.sh ANTIPHON_BINARY DIRECTORY"
binary=${1:?$usage} context=${2:?$usage}
here=$(dirname "$0") root=$context/rootfs

if [ -e "$context" ]; then
    echo "error: $context already exists; remove it or choose another directory" >&2
    exit 1
fi
"$binary" --version
libraries=$(ldd "$binary" | grep -o '/[^ ]*')

mkdir -p "$context/empty" "$root/var/lib/dpkg/status.d"
cp "$here/Dockerfile" "$context/"
install -D "$binary" "$root/usr/local/bin/antiphon"
install -D -m 644 "$here/../../LICENSE" "$root/usr/share/doc/antiphon/LICENSE"
# `cargo xtask dist` writes the notices next to the binary. A development build has none.
notices=$(dirname "$binary")/THIRD-PARTY-NOTICES.txt
[ ! -e "$notices" ] || install -m 644 "$notices" "$root/usr/share/doc/antiphon/"
for library in $libraries; do
    install -D "$library" "$root$library"
done
for file in /etc/ssl/certs/ca-certificates.crt /etc/os-release; do
    install -D -m 644 "$file" "$root$file"
done

# Include the licenses of the copied packages, and their versions for vulnerability scanners.
for package in libc6 libgcc-s1 ca-certificates; do
    install -D -m 644 "/usr/share/doc/$package/copyright" "$root/usr/share/doc/$package/copyright"
    dpkg-query --status "$package" >"$root/var/lib/dpkg/status.d/$package"
done

echo 'antiphon:x:65532:65532:Antiphon:/var/lib/antiphon:/sbin/nologin' >"$root/etc/passwd"
echo 'antiphon:x:65532:' >"$root/etc/group"
# Since version 2.34, glibc has both of these sources built in.
echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
