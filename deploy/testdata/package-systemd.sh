#!/usr/bin/env bash
# Boots a copy of this machine with systemd, and operates a deb in it: package-systemd.sh PACKAGE SCRATCH_DIR
# The copy is a container on overlays, with a cgroup and a network of its own.
set -euo pipefail
package=$1 scratch=$2

if [ $$ != 1 ]; then
  cgroup=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)/seqsvr-test-$$
  mkdir "$cgroup"
  trap 'until find "$cgroup" -depth -type d -delete 2>/dev/null; do sleep 0.2; done' EXIT
  (
    echo $BASHPID >"$cgroup/cgroup.procs"
    exec timeout --signal KILL 10m unshare --cgroup --mount --net --pid --kill-child --mount-proc bash "$0" "$@"
  )
  exit
fi

trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2; host journalctl --unit seqsvr --lines 30 >&2' ERR
set -E
umount --recursive /sys/fs/cgroup
mount -t cgroup2 cgroup2 /sys/fs/cgroup
for dir in "$scratch" /run; do mount -t tmpfs tmpfs "$dir"; done

root=$scratch/root
for dir in /etc /usr /var; do
  mkdir -p "$root$dir" "$scratch$dir"/{upper,work}
  mount -t overlay overlay -o "lowerdir=$dir,upperdir=$scratch$dir/upper,workdir=$scratch$dir/work" "$root$dir"
done
cp --no-dereference /bin /lib* /sbin "$root"
cp "$package" "$root/seqsvr.deb"
# The copy starts none of this machine's services, and has no package source.
rm -rf "$root"/etc/systemd/system/* "$root"/etc/{fstab,machine-id} "$root"/etc/apt/sources.list* "$root"/usr/sbin/policy-rc.d
touch "$root/etc/machine-id"
# Ubuntu Server has this setting.
echo "\$nrconf{restart} = 'a';" >"$root/etc/needrestart/conf.d/automatic.conf"

systemd-nspawn --quiet --boot --directory "$root" --machine test --register no --keep-unit --private-network \
  --resolv-conf off --link-journal no --console passive systemd.unit=multi-user.target </dev/null &
nspawn=$!

# host runs a command in the container, as the cluster's administrator once there is one.
host() {
  nsenter --all --root --wd --target "$(pgrep --oldest --parent $nspawn)" env -i PATH=/usr/sbin:/usr/bin \
    sh -c '[ ! -e /cluster ] || . /cluster/admin/env; exec "$@"' sh "$@" </dev/null
}
eventually() {
  local deadline=$((SECONDS + 120))
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || return 1
    sleep 0.3
  done
}
main_pid() { host systemctl show --property MainPID --value seqsvr; }
next_is() { host seqctl --timeout 60s --space chat -o json alloc alice:bob | grep "\"first\":$1,"; }
scraped() { host promtool query instant http://127.0.0.1:9090 'up{job="seqsvr"} * on () group_left () count(seqsvr_health_problems)' | grep '=> 1 '; }

eventually host systemctl is-active multi-user.target
host dpkg --force-unsafe-io --install /seqsvr.deb
host seqsvr init --chat --nodes n1=127.0.0.1 --out /cluster
sed -i 's|^backup_dir:.*|backup_dir: /var/backups/seqsvr|' "$root/cluster/n1/seqsvr.yaml"
host sh -c 'install -g seqsvr -m 640 /cluster/n1/* /etc/seqsvr/'
host seqsvr create --config /etc/seqsvr/seqsvr.yaml
host systemctl enable --now seqsvr
next_is 1
pid=$(main_pid)

echo "the manual's backup directory works"
eventually host sh -c 'ls /var/backups/seqsvr/*.seqbackup'

echo "Prometheus accepts the job from init, and scrapes the node"
host seqctl user add prometheus --role read --out /cluster/admin/prometheus/seqsvr.token
host sh -c 'install -g prometheus -m 640 /cluster/admin/prometheus/* /etc/prometheus/'
host promtool check config /etc/prometheus/prometheus.yml | grep 'rules found'
host systemctl start prometheus
eventually scraped

echo 'an upgrade does not restart the node'
host apt-get --quiet --yes -o Dpkg::Options::=--force-unsafe-io install --reinstall /seqsvr.deb
test "$(main_pid)" = "$pid"

echo 'systemd restarts a crashed node'
host systemctl kill --signal KILL seqsvr
eventually host sh -c 'systemctl show --property NRestarts seqsvr | grep =1 && systemctl is-active seqsvr'
next_is 2
pid=$(main_pid)

echo 'the node outlives the reader of its log'
host systemctl stop systemd-journald
host systemctl start systemd-journald
host seqctl space add more:name # which the node logs
eventually host seqctl --space more alloc a
next_is 3
test "$(main_pid)" = "$pid"

echo 'a purge stops the node, and keeps its data and backups'
host dpkg --purge seqsvr
test "$(main_pid)" = 0
host sh -c 'ls /var/lib/seqsvr/n1/raft.db /var/backups/seqsvr/*.seqbackup'
test ! -e "$root/etc/needrestart/conf.d/seqsvr.conf"
