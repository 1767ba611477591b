package deploy

import _ "embed" // for AlertRules

// AlertRules is the Prometheus rule file, which seqsvr init writes next to its scrape job.
//
//go:embed prometheus/alerts.yml
var AlertRules string
