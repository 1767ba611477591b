# Scrapes one cluster. List the http_listen address of every store and AllocSvr.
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
      - targets: ["10.0.0.1:7180", "10.0.0.1:7190"]
