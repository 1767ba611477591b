#!/bin/sh
# Keeps /var/lib/seqsvr and its owner even on purge: without the data, counters would restart.
set -e

if [ "$1" = purge ]; then
  rm -f /etc/seqsvr/seqsvr.yaml
  rmdir /etc/seqsvr 2>/dev/null || true # certificates stay
fi

[ ! -d /run/systemd/system ] || systemctl daemon-reload
