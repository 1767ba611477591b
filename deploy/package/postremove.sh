#!/bin/sh
# Keeps /var/lib/seqsvr and its owner even on purge: without the data, counters would restart.
set -e

[ ! -d /run/systemd/system ] || systemctl daemon-reload
