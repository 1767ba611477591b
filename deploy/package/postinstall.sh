#!/bin/sh
# Neither starts nor restarts the service: a new node needs its configuration
# first, and a cluster is upgraded one node at a time.
set -e

getent group seqsvr >/dev/null || groupadd --system seqsvr
getent passwd seqsvr >/dev/null ||
  useradd --system --gid seqsvr --home-dir /var/lib/seqsvr --no-create-home --shell /usr/sbin/nologin seqsvr
[ -d /var/lib/seqsvr ] || install -d -o seqsvr -g seqsvr -m 0700 /var/lib/seqsvr

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
  if systemctl --quiet is-active seqsvr; then
    echo "seqsvr still runs the old version: run 'systemctl restart seqsvr', one node at a time."
  fi
fi
