#!/bin/sh
# Keeps the data, the backups and their owner even on purge: without the data, counters would restart.
set -e

if [ "$1" = purge ]; then
  rm -f /etc/seqsvr/seqsvr.yaml
  rmdir /etc/seqsvr 2>/dev/null || true # certificates stay
fi

# rpm passes 0 for a removal.
case $1 in
purge | 0) for unit in seqsvr storesvr allocsvr; do rm -f "/etc/needrestart/conf.d/$unit.conf"; done ;;
esac

[ ! -d /run/systemd/system ] || systemctl daemon-reload
