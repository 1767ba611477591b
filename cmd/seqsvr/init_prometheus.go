package main

import (
	"fmt"

	"github.com/seqsvr/seqsvr/deploy"
)

// prometheusDir is the folder for Prometheus, inside adminDir.
const prometheusDir = "prometheus"

const prometheusConfig = `# Scrapes the cluster. Paths are relative to this file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [seqsvr-alerts.yml]
scrape_configs:
  - job_name: seqsvr
    scheme: https
    tls_config:
      ca_file: seqsvr-ca.crt
    authorization:
      # From: seqctl user add prometheus --role read --out seqsvr.token
      credentials_file: seqsvr.token
    # Each of these nodes lists all nodes of the cluster. If you remove one of them, delete its entry.
    http_sd_configs:
`

// The discovery of Prometheus 2.42 has no default type of authorization.
const prometheusDiscovery = `      - url: %q
        refresh_interval: 30s
        tls_config: {ca_file: seqsvr-ca.crt}
        authorization: {type: Bearer, credentials_file: seqsvr.token}
`

func (p *initPlan) prometheusFolder(caCert []byte) folder {
	config := []byte(prometheusConfig)
	for _, n := range p.stores() {
		config = fmt.Appendf(config, prometheusDiscovery, "https://"+n.Advertise(n.HTTPPort())+"/targets")
	}
	return folder{"prometheus.yml": config, "seqsvr-alerts.yml": []byte(deploy.AlertRules), "seqsvr-ca.crt": caCert}
}
