#!/usr/bin/env bash
# Installs, runs, upgrades and removes a package: package-lifecycle.sh PACKAGE SCRATCH_DIR [OLD_PACKAGE]
# With OLD_PACKAGE it upgrades a node of that release; without, it tests a first installation.
# It works on overlays in its own namespaces, so the machine stays unchanged.
set -euo pipefail
[ $$ = 1 ] || exec unshare --mount --net --pid --kill-child --mount-proc bash "$0" "$@"
trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR
set -E
package=$1 scratch=$2 old_package=${3:-}
export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=$scratch

ip link set lo up
for dir in "$scratch" /run /dev/shm; do mount -t tmpfs tmpfs "$dir"; done
for dir in /etc /usr /var; do
  mkdir -p "$scratch$dir"/{upper,work}
  mount -t overlay overlay -o "lowerdir=$dir,upperdir=$scratch$dir/upper,workdir=$scratch$dir/work" $dir
done
cd /

# Nobody answers a prompt.
exec </dev/null
unattended() { setsid --wait "$@"; }

if [[ $package == *.deb ]]; then
  install_package() { unattended dpkg --no-triggers --install "$1"; }
  reinstall_package() { install_package "$package"; }
  remove_package() { unattended dpkg --no-triggers --remove seqsvr; }
  purge_package() { unattended dpkg --no-triggers --purge seqsvr; }
else
  install_package() { unattended rpm --nodeps --upgrade "$1"; }
  reinstall_package() { unattended rpm --nodeps --reinstall "$package"; }
  remove_package() { unattended rpm --erase seqsvr; }
fi

unit=/usr/lib/systemd/system/seqsvr.service
config=/etc/seqsvr/seqsvr.yaml
as_nobody() { setpriv --reuid nobody --regid nogroup --clear-groups "$@"; }
launch() {
  local command user
  read -ra command < <(sed -n 's/^ExecStart=//p' "$unit")
  user=$(sed -n 's/^User=//p' "$unit")
  setpriv --reuid "$user" --regid "$user" --clear-groups --no-new-privs "${command[@]}" &
}
start() {
  launch
  timeout 60 sh -c "until seqsvr health $* >/dev/null 2>&1; do sleep 0.2; done"
}
stop() { kill $! && wait $!; }
next_is() { seqctl --timeout 30s alloc 42 -o json | grep "\"first\":$1,"; }

# The boot starts the enabled unit, but does not wait for it.
check_boot_order() {
  systemctl --root=/ enable seqsvr
  as_nobody /usr/lib/systemd/systemd --test --system --unit=multi-user.target --no-pager 2>/dev/null |
    awk '/-> Unit / { own = ($3 == "seqsvr.service:") } own' >"$scratch/unit"
  grep 'WantedBy: multi-user.target' "$scratch/unit"
  grep 'After: basic.target' "$scratch/unit"
  test -z "$(sed -n '/Before: multi-user.target/p' "$scratch/unit")"
}

first_installation() {
  install_package "$package"
  systemd-analyze verify "$unit" 2>&1 | diff /dev/null -
  check_boot_order
  test -s /usr/share/bash-completion/completions/seqctl
  echo 'log_level: warn' >>$config
  seqsvr create --config $config
  start
  as_nobody seqsvr health
  next_is 1
  test "$(stat -c %U /var/lib/seqsvr/n1)" = seqsvr

  reinstall_package
  next_is 2
  grep -q 'log_level: warn' $config
  stop
  start
  next_is 3
  stop

  if [[ $package == *.deb ]]; then purge_package; else remove_package; fi
  test ! -e /usr/bin/seqsvr
  test ! -e $config
  install_package "$package"
  start
  next_is 4
  stop
}

separate_tiers() {
  local unit tier
  seqsvr init --stores st1=127.0.0.1 --allocs a1=127.0.0.1 --out "$scratch/tiers" >/dev/null
  for tier in st1 a1; do install -g seqsvr -m 640 "$scratch/tiers/$tier"/* /etc/seqsvr/; done
  # shellcheck source=/dev/null
  . "$scratch/tiers/admin/env"
  rm -r /var/lib/seqsvr/*
  storesvr create --config /etc/seqsvr/storesvr.yaml
  for tier in storesvr allocsvr; do
    unit=/usr/lib/systemd/system/$tier.service
    systemd-analyze verify "$unit" 2>&1 | diff /dev/null -
    grep -F "qr(^$tier\\.service$)" /etc/needrestart/conf.d/$tier.conf
    launch
  done
  timeout 60 sh -c 'until seqctl current 42 >/dev/null 2>&1; do sleep 0.2; done'
  next_is 1
}

upgrade_from_release() {
  local folder=$scratch/cluster/n2
  install_package "$old_package"
  seqsvr init --nodes n2=127.0.0.1 --out "$scratch/cluster" >/dev/null
  install -g seqsvr -m 640 "$folder"/* /etc/seqsvr/
  # shellcheck source=/dev/null
  . "$scratch/cluster/admin/env"
  if seqsvr help | grep -q '^ *create '; then seqsvr create --config $config; fi
  start --config $config
  next_is 1

  install_package "$package"
  reinstall_package
  cmp "$folder/seqsvr.yaml" $config
  test "$(stat -c '%G %a' $config)" = 'seqsvr 640'
  seqsvr health
  (as_nobody seqsvr health 2>&1 || true) | grep 'run this command as root'
  stop
  start
  next_is 2
  stop

  remove_package
  install_package "$package"
  cmp "$folder/seqsvr.yaml" $config
  start
  next_is 3
  stop
  [[ $package == *.deb ]] || return 0

  # The default configuration would start a new node beside this one's data.
  purge_package
  install_package "$package"
  test ! -e $config
  test -e /var/lib/seqsvr/n2/raft.db
}

if [ -n "$old_package" ]; then upgrade_from_release; else first_installation; separate_tiers; fi
