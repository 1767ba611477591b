#!/bin/sh
set -e

# dpkg passes "remove" and rpm passes 0; anything else is an upgrade.
case $1 in
remove | 0) [ ! -d /run/systemd/system ] || systemctl disable --now allocsvr storesvr seqsvr ;;
esac
