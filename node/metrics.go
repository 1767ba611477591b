package node

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/admin"
)

// healthTimeout is well below Prometheus's default scrape timeout.
const healthTimeout = 3 * time.Second

var (
	descProblem  = prometheus.NewDesc("seqsvr_health_problem", "1 for each problem that seqctl status reports for this store's Set.", []string{"set", "kind", "node_id", "severity"}, nil)
	descProblems = prometheus.NewDesc("seqsvr_health_problems", "Number of problems in this store's Set.", []string{"set"}, nil)
)

// Collector exports the store's metrics and the health of its Set.
func (s *Store) Collector() prometheus.Collector { return withHealth{s.Node.Collector(), s.Admin()} }

type withHealth struct {
	prometheus.Collector
	admin *admin.Service
}

func (c withHealth) Describe(ch chan<- *prometheus.Desc) {
	c.Collector.Describe(ch)
	ch <- descProblem
	ch <- descProblems
}

func (c withHealth) Collect(ch chan<- prometheus.Metric) {
	c.Collector.Collect(ch)
	ctx, cancel := context.WithTimeout(context.Background(), healthTimeout)
	defer cancel()
	rep, err := c.admin.Status(ctx, &seqpb.StatusRequest{})
	if err != nil || len(rep.Sets) == 0 {
		return // The other stores export the same health metrics.
	}
	moves, _ := c.admin.SetMoves(ctx, &seqpb.SetMovesRequest{})
	problems := answers.StatusOf(rep, answers.MovesUnderWay(moves.GetMoves())).Advice
	ch <- prometheus.MustNewConstMetric(descProblems, prometheus.GaugeValue, float64(len(problems)), rep.Sets[0].Name)
	series := map[[4]string]bool{} // Skip duplicates, because two problems can have the same labels.
	for _, p := range problems {
		severity := "warning"
		if p.Bad {
			severity = "critical"
		}
		series[[4]string{p.Set, string(p.Kind), p.Node, severity}] = true
	}
	for labels := range series {
		ch <- prometheus.MustNewConstMetric(descProblem, prometheus.GaugeValue, 1, labels[:]...)
	}
}
