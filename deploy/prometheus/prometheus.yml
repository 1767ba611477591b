# Scrapes one cluster, and discovers its nodes. seqsvr init writes such a file for its cluster.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: seqsvr
    scheme: https
    tls_config: &tls
      ca_file: ca.crt
      # seqctl puts this name in every node certificate, so targets can be any IP address.
      server_name: localhost
    authorization: &token
      # The discovery of Prometheus 2.42 has no default type.
      type: Bearer
      # From: seqctl user add prometheus --role read
      credentials_file: seqsvr.token
    # Every node lists all nodes. Ask some that last, such as the first Set's stores. A separate store has port 7190.
    http_sd_configs:
      - {url: "https://10.0.0.1:7180/targets", refresh_interval: 15s, tls_config: *tls, authorization: *token}
      - {url: "https://10.0.0.2:7180/targets", refresh_interval: 15s, tls_config: *tls, authorization: *token}
      - {url: "https://10.0.0.3:7180/targets", refresh_interval: 15s, tls_config: *tls, authorization: *token}
