# Scrapes one cluster. List the HTTP address of every node; with separate tiers, of every store and
# AllocSvr. seqsvr init writes such a file for its cluster.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: seqsvr
    scheme: https
    tls_config:
      ca_file: ca.crt
      # seqctl puts this name in every node certificate, so targets can be any IP address.
      server_name: localhost
    authorization:
      # From: seqctl user add prometheus --role read
      credentials_file: seqsvr.token
    static_configs:
      - targets: ["10.0.0.1:7180", "10.0.0.2:7180", "10.0.0.3:7180"]
