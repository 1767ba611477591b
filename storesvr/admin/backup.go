package admin

import (
	"bufio"
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// backupChunk is the maximum number of backup bytes in one message.
const backupChunk = 256 << 10

// Backup streams a backup of the Set in the file format of package backup. Only the leader serves
// it, because the leader has every acknowledged write.
//
// A transient stream is one that the caller reads without keeping it, as seqctl export does. It is audited as an
// export, so that the audit log lists only backups that can be restored.
func (svc *Service) Backup(q *seqpb.BackupRequest, s seqpb.Admin_BackupServer) (err error) {
	ctx := s.Context()
	kind := "backup"
	if q.GetTransient() {
		kind = "export"
	}
	refusal := svc.leader.Linearizable(ctx)
	defer func() { svc.note(ctx, kind, svc.cfg.Set, "", refusal, err) }()
	if refusal != nil {
		return s.Send(&seqpb.BackupChunk{Refusal: refusal})
	}
	if err := status.CheckVersion("this seqctl", q.GetMaxVersion(), svc.group.ClusterVersion()); err != nil {
		refusal = status.Invalid("%v", err)
		return s.Send(&seqpb.BackupChunk{Refusal: refusal})
	}
	if _, open := svc.group.Coverage(false); !open && !q.GetTransient() {
		refusal = status.Invalid("the Set is closed, so its counters may be missing or stale: " +
			"recover or reopen it first")
		return s.Send(&seqpb.BackupChunk{Refusal: refusal})
	}
	w := bufio.NewWriterSize(chunkWriter{s}, backupChunk)
	h, err := backup.Write(ctx, w, svc.cfg.Set, svc.group)
	if err != nil {
		return err
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if !q.GetTransient() {
		note := state.NoteRecovery{Growth: svc.group.Growth(), Backup: h.Covers, NowMS: time.Now().UnixMilli()}
		if _, err := svc.leader.Decree(ctx, note); err != nil {
			svc.log.Warn("the backup is complete but was not recorded, so status will not track it", zap.Error(err))
		}
	}
	return s.Send(&seqpb.BackupChunk{Done: true})
}

// BackupCoverage reports whether the newest known backup is recent enough for a safe restore and,
// if not, why. It returns false and "" if the Set is out of service, or has never been backed up or
// restored.
func (svc *Service) BackupCoverage() (covers bool, outdated string) {
	now, open := svc.group.Coverage(false)
	var downloaded state.Coverage
	if !open || svc.group.Read(func(st *state.State) { downloaded = st.Recovery.Backup }) != nil {
		return false, ""
	}
	scheduled := svc.cfg.Backups.Covers()
	newest := downloaded
	if scheduled.MadeMS > downloaded.MadeMS {
		newest = scheduled
	}
	if newest.MadeMS == 0 && now.Floor == 0 {
		return false, ""
	}
	outdated = newest.Outdated(now)
	return outdated == "", outdated
}

// LeaderApplied asks the leader for the index of the last command that it has applied.
func (svc *Service) LeaderApplied(ctx context.Context) (uint64, error) {
	leader, err := svc.cfg.ownStatus(ctx, svc.leader.Address(), svc.group.Status().Leader)
	return leader.GetApplied(), err
}

type chunkWriter struct{ s seqpb.Admin_BackupServer }

func (w chunkWriter) Write(p []byte) (n int, err error) {
	for n < len(p) {
		part := p[n:min(len(p), n+backupChunk)]
		// Copy the data, because the message may be encoded after Send has returned.
		if err := w.s.Send(&seqpb.BackupChunk{Data: append([]byte(nil), part...)}); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}
