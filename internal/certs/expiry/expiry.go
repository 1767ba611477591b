// Package expiry reports the expiry of a node's certificates in its metrics and its log.
// It is separate from package certs, which clients import.
package expiry

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/notify"
)

// Desc describes the metric of Collector.
var Desc = prometheus.NewDesc("seqsvr_certificate_expiry_timestamp_seconds", "When a certificate in use (node, ca) expires, in Unix time.", []string{"certificate"}, nil)

func times(own *certs.Own) map[string]time.Time {
	if own == nil {
		return nil
	}
	node, ca := own.ExpiryMillis()
	return map[string]time.Time{"node": time.UnixMilli(node), "ca": time.UnixMilli(ca)}
}

// Collector exports the expiry times, or nothing if own is nil.
func Collector(own *certs.Own) prometheus.Collector {
	return prometheus.CollectorFunc(func(ch chan<- prometheus.Metric) {
		for name, at := range times(own) {
			ch <- prometheus.MustNewConstMetric(Desc, prometheus.GaugeValue, float64(at.Unix()), name)
		}
	})
}

// Log warns every hour about certificates near expiry, until ctx ends. It returns at once if own is nil.
func Log(ctx context.Context, own *certs.Own, log *zap.Logger) {
	for running := own != nil; running; running = notify.Pause(ctx, time.Hour) {
		for name, at := range times(own) {
			if time.Until(at) < certs.ExpiryWarning {
				log.Warn("certificate needs renewal", zap.String("certificate", name), zap.Time("expiry", at))
			}
		}
	}
}
