#!/usr/bin/env bash
# Installs, runs, upgrades and removes a package: package-lifecycle.sh PACKAGE SCRATCH_DIR
# It works on overlays in its own namespaces, so the machine stays unchanged.
set -euo pipefail
[ $$ = 1 ] || exec unshare --mount --net --pid --kill-child --mount-proc bash "$0" "$@"
trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR
set -E
package=$1 scratch=$2
export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=$scratch

ip link set lo up
for dir in "$scratch" /run /dev/shm; do mount -t tmpfs tmpfs "$dir"; done
for dir in /etc /usr /var; do
  mkdir -p "$scratch$dir"/{upper,work}
  mount -t overlay overlay -o "lowerdir=$dir,upperdir=$scratch$dir/upper,workdir=$scratch$dir/work" $dir
done
cd /

if [[ $package == *.deb ]]; then
  install_package() { dpkg --no-triggers --install "$package"; }
  remove_package() { dpkg --no-triggers --purge seqsvr; }
  upgrade_package() {
    dpkg-deb --raw-extract "$package" "$scratch/next"
    sed -i 's/^Version: /&1:/' "$scratch/next/DEBIAN/control"
    dpkg-deb -Znone --build "$scratch/next"
    dpkg --no-triggers --install "$scratch/next.deb"
  }
else
  install_package() { rpm --nodeps --install "$package"; }
  remove_package() { rpm --erase seqsvr; }
  upgrade_package() { rpm --nodeps --reinstall "$package"; }
fi

unit=/usr/lib/systemd/system/seqsvr.service
start() {
  local command user
  read -ra command < <(sed -n 's/^ExecStart=//p' $unit)
  user=$(sed -n 's/^User=//p' $unit)
  setpriv --reuid "$user" --regid "$user" --clear-groups --no-new-privs "${command[@]}" &
  timeout 60 sh -c 'until seqsvr health >/dev/null 2>&1; do sleep 0.2; done'
}
stop() { kill $! && wait $!; }
next_is() { seqctl --timeout 30s alloc 42 -o json | grep "\"first\":$1,"; }

install_package
systemd-analyze verify $unit 2>&1 | diff /dev/null -
test -s /usr/share/bash-completion/completions/seqctl
echo 'log_level: warn' >>/etc/seqsvr/seqsvr.yaml
start
next_is 1
test "$(stat -c %U /var/lib/seqsvr/n1)" = seqsvr

upgrade_package
next_is 2
grep -q 'log_level: warn' /etc/seqsvr/seqsvr.yaml
stop
start
next_is 3
stop

remove_package
test ! -e /usr/bin/seqsvr
install_package
start
next_is 4
stop
