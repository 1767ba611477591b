# A durable single node that listens on loopback only.
# For a cluster, replace this file with a node's folder from "seqsvr init".
# To list all settings: seqsvr run --config /etc/seqsvr/seqsvr.yaml --check-config
data: /var/lib/seqsvr/n1
backup_dir: /var/lib/seqsvr/backups
