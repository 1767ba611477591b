#!/bin/sh
# Neither starts nor restarts the service: a new node needs its configuration
# first, and a cluster is upgraded one node at a time.
set -e

getent group seqsvr >/dev/null || groupadd --system seqsvr
getent passwd seqsvr >/dev/null ||
  useradd --system --gid seqsvr --home-dir /var/lib/seqsvr --no-create-home --shell /usr/sbin/nologin seqsvr
for dir in /var/lib/seqsvr /var/backups/seqsvr; do
  [ -d $dir ] || install -d -o seqsvr -g seqsvr -m 0700 $dir
done

units='seqsvr storesvr allocsvr'

# needrestart would restart the services after an upgrade, also if it is installed later.
for unit in $units; do
  exclusion=/etc/needrestart/conf.d/$unit.conf
  [ ! -e "$exclusion" ] || continue
  install -D -m 0644 /dev/null "$exclusion"
  cat >"$exclusion" <<END
# A seqsvr cluster is restarted by its operator, one node at a time.
\$nrconf{override_rc}{qr(^$unit\\.service\$)} = 0;
END
done

config=/etc/seqsvr/seqsvr.yaml
default=/usr/share/seqsvr/seqsvr.yaml

# The default configuration has the data directory n1. Beside another node's data,
# the operator needs that node's configuration instead.
has_other_node() {
  for dir in /var/lib/seqsvr/*/; do
    if [ "$dir" != /var/lib/seqsvr/n1/ ] && [ -e "$dir/raft.db" ]; then return 0; fi
  done
  return 1
}

# On a first installation, dpkg passes "configure" without a former version, and rpm passes 1.
if [ "$1" = configure ] && [ -z "${2:-}" ] && [ ! -e $config ] && [ ! -L $config ]; then
  if has_other_node; then
    echo "/var/lib/seqsvr has the data of a node: install that node's folder in /etc/seqsvr before you start it."
  else
    install -m 0644 $default $config
  fi
elif [ "$1" = 1 ] && [ -f $config.rpmsave ] && [ "$(cat $config)" = "$(cat $default)" ]; then
  mv $config.rpmsave $config
  echo "Restored $config, which rpm saved when the package was removed."
fi

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
  for unit in $units; do
    if systemctl --quiet is-active "$unit"; then
      echo "$unit still runs the old version: run 'systemctl restart $unit', one node at a time."
    fi
  done
fi
