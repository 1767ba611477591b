package allocsvr

import (
	"context"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const reportEvery = time.Second

// ArenaDeleted reports whether the arena's file was deleted or replaced.
func (s *Server) ArenaDeleted() bool { return s.arena.Deleted() }

// ReportCutoverFailure records why this node rejects keys that are being migrated from Redis, so
// that health checks can show the reason. An empty reason clears it.
func (s *Server) ReportCutoverFailure(reason string) { s.cutoverFailure.Store(reason) }

// ReportRedisUnreachable records the nodes whose Redis port this node cannot reach, for health checks.
func (s *Server) ReportRedisUnreachable(nodes []string) {
	s.redisUnreachable.Store(strings.Join(nodes, ","))
}

// updateReports periodically refreshes the health report, so that heartbeats never block on the
// file system.
func (s *Server) updateReports(ctx context.Context, arenaPath string) {
	var wasStuck bool
	var evictedBefore uint64
	for running := true; running; running = notify.Pause(ctx, reportEvery) {
		r := &seqpb.NodeReport{ArenaDeleted: s.arena.Deleted(), ArenaLimitBytes: s.arena.RefreshLimit()}
		r.CertExpiryMs, r.CaExpiryMs = s.cfg.Certificate.ExpiryMillis()
		r.CertRefused = s.cfg.Certificate.Refused()
		r.CutoverFailure, _ = s.cutoverFailure.Load().(string)
		r.RedisUnreachable, _ = s.redisUnreachable.Load().(string)
		r.OverloadedBy = s.admission.OverloadedBy()
		r.WatchLimits = s.watchLimits.Report()
		effective, configured := s.window.Retention(s.window.Now())
		r.RequestWindowEffectiveMs, r.RequestWindowMs = effective.Milliseconds(), configured.Milliseconds()

		// Report a full arena only if eviction frees nothing while requests wait for space, or if
		// eviction is disabled.
		_, used, limit := s.arena.Usage()
		atLimit, evicted := s.serving.Load() != nil && used >= limit, s.sectionCounters.Evicted.Load()
		r.ArenaFull = atLimit && wasStuck && evicted == evictedBefore
		wasStuck, evictedBefore = r.ArenaFull || atLimit && (s.cfg.ArenaHighWater < 0 || s.issueCounters.Crowded.Load() > 0), evicted

		before := s.report.Swap(r)
		if r.ArenaFull && !before.GetArenaFull() {
			s.log.Error("the arena is full and new keys are refused: check arena_max_mb, arena_high_water and the file system",
				zap.String("path", arenaPath), zap.Int64("limit_bytes", r.ArenaLimitBytes))
		}
		if r.ArenaDeleted && !before.GetArenaDeleted() {
			s.log.Warn("the arena file was deleted, so a crash would leave gaps: restart this node as seqctl status advises", zap.String("path", arenaPath))
		}
	}
}

// currentReport returns the latest health report. It adds the total increase of the Set's counters,
// from which the leader estimates how far to advance them after data loss, and what the leader may
// be waiting for.
func (s *Server) currentReport() *seqpb.NodeReport {
	var r seqpb.NodeReport
	if periodic := s.report.Load(); periodic != nil {
		r = *periodic
	}
	r.Growth = s.session.Growth()
	r.RedisDatabases, r.NextUsersVersion = s.cfg.RedisDatabasesText, s.guard.NextVersion()
	return &r
}

// spaceReports describes how this node serves each space.
func (v *serving) spaceReports() []*seqpb.SpaceSteps {
	var reports []*seqpb.SpaceSteps
	spaces := v.Spaces()
	for _, l := range spaces.Steps() {
		sp, _ := spaces.Named(l.Space)
		reports = append(reports, &seqpb.SpaceSteps{
			Space: l.Space, Adaptive: l.Steps.Adaptive, Min: uint64(l.Steps.Least()), Max: uint64(l.Steps.Largest()),
			TargetMs: uint64(l.Steps.Target.Milliseconds()), Raises: l.Reservations, Numbers: l.Numbers,
			Resident: spaces.Resident(sp.ID),
		})
	}
	return reports
}
