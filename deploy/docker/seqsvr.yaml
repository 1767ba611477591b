# The image's defaults. Mount a folder from "seqsvr init" over /etc/seqsvr, or set SEQ_INSECURE=true.
data: /var/lib/seqsvr/n1
backup_dir: /var/lib/seqsvr/backups
listen_host: 0.0.0.0
