# A durable single node that listens on loopback only.
# Before its first start, run: sudo seqsvr create --config /etc/seqsvr/seqsvr.yaml
# For a cluster, replace this file with a node's folder from "seqsvr init". If this
# node has run before, first move its data and backups aside.
# To list all settings: seqsvr run --config /etc/seqsvr/seqsvr.yaml --check-config
data: /var/lib/seqsvr/n1
backup_dir: /var/lib/seqsvr/backups
