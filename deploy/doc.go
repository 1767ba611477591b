// Package deploy holds the packaging, the Helm chart, the Prometheus rules and the Grafana dashboard, and their tests.
package deploy
