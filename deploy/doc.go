// Package deploy holds the Prometheus rules and the Grafana dashboard, and their tests.
package deploy
