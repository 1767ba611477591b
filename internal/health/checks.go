package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/shell"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Kind identifies a problem in JSON and in metric labels. Its values are stable; the texts are not.
type Kind string

// The constants below are the values of Kind.
const (
	NoSets              Kind = "no_sets"
	SetUnreachable      Kind = "set_unreachable"
	SetClosed           Kind = "set_closed"
	SetOutdated         Kind = "set_outdated"
	ReplicasDiverged    Kind = "replicas_diverged"
	DataDeleted         Kind = "data_deleted"
	NoQuorum            Kind = "no_quorum"
	NoLeader            Kind = "no_leader"
	StoreUnreachable    Kind = "store_unreachable"
	StoreLagging        Kind = "store_lagging"
	DiskStalled         Kind = "disk_stalled"
	DiskSlow            Kind = "disk_slow"
	BackupFailing       Kind = "backup_failing"
	BackupOverdue       Kind = "backup_overdue"
	BackupOutdated      Kind = "backup_outdated"
	NoAllocs            Kind = "no_allocs"
	SectionsUnowned     Kind = "sections_unowned"
	AllocUnreachable    Kind = "alloc_unreachable"
	AddressUnreachable  Kind = "address_unreachable"
	AllocIdle           Kind = "alloc_idle"
	AllocLost           Kind = "alloc_lost"
	ArenaFull           Kind = "arena_full"
	ArenaDeleted        Kind = "arena_deleted"
	RequestWindowShort  Kind = "request_window_short"
	CertificateExpiring Kind = "certificate_expiring"
	CertificateRefused  Kind = "certificate_refused"
	CAExpiring          Kind = "ca_expiring"
	MoveStalled         Kind = "move_stalled"
	CutoverFailing      Kind = "cutover_failing"
	RedisUnreachable    Kind = "redis_unreachable"
	overloaded          Kind = "overloaded"
	watchLimit          Kind = "watch_limit"
)

// A certificate that expires within expiryCritical is reported as a critical problem.
const expiryCritical = 24 * time.Hour

type inspection struct {
	*Set
	now   time.Time
	found []Problem
}

func (s *inspection) add(p Problem, what string, args ...any) {
	p.Set, p.What = s.Name, fmt.Sprintf(what, args...)
	if !slices.Contains(s.found, p) { // A StoreSvr and an AllocSvr in one process can report the same problem.
		s.found = append(s.found, p)
	}
}

func (s *Set) problems(now time.Time) []Problem {
	in := &inspection{Set: s, now: now}
	if s.Unheard() {
		in.add(Problem{
			Kind: SetUnreachable, Bad: true, Command: s.startCommand("storesvr"),
			Why: "Without a quorum its keys are not served. Start a majority of its stores with their latest data, or follow " + status.RecoveryRunbook + ".",
		}, "Set %s does not answer", s.Name)
		return in.found
	}
	for _, n := range s.Stores {
		// Such a leader reports too little for the other checks, which would find lost stores.
		if why := n.Report.GetWaitsForBucket(); why != "" {
			command := "seqctl status"
			if url := n.Report.UploadUrl; url != "" {
				command = "seqctl verify " + shell.Quote(url)
			}
			in.add(Problem{
				Kind: NoLeader, Bad: true, Node: n.Id, Command: command,
				Why: "No data is known to be lost, so do not recover it: " + why + ".",
			}, "Set %s waits for its bucket or backup_dir", s.Name)
			return in.found
		}
	}
	in.checkData()
	in.checkFiles()
	in.checkQuorum()
	in.checkDisks()
	if s.Leader() != nil { // Only a leader reports the data that these checks need.
		in.checkVersion()
		in.checkReplication()
		in.checkBackups()
		in.checkBackupCoverage()
		in.checkAllocs()
		in.checkPool()
		in.checkCutover()
		in.checkRedisPorts()
		in.checkWatches()
		in.checkOverload()
		in.checkArenas()
		in.checkExactSpaces()
		in.checkLosses()
	}
	in.checkLost()
	in.checkCertificates()
	return in.found
}

func (s *inspection) checkData() {
	if kind := status.KindOfClosed(s.Closed); kind != status.NotClosed {
		advice, command := "To continue its counters, "+kind.Remedy()+".", "seqsvr recover --help"
		if s.startCommand("storesvr") == startTier("storesvr") {
			command = "storesvr recover --help"
		}
		if kind == status.ClosedEmpty && s.Directory {
			advice = "If the nodes only lack their volumes, stop them and mount those; " + status.NewClusterRemedy + ". " + advice
		}
		s.add(Problem{
			Kind: SetClosed, Bad: true, Command: command,
			Why: "It issues no numbers, to prevent duplicates. " + advice,
		}, "Set %s is closed: %s", s.Name, status.DescribeClosed(s.Closed))
	}
	if s.Differ != "" {
		s.add(Problem{
			Kind: ReplicasDiverged, Bad: true, Command: "seqctl backup FILE --data DIR",
			Why: `The correct replica is unknown. Follow "Replicas have diverged" in docs/operate/recovery.md.`,
		}, "Set %s: %s", s.Name, s.Differ)
	}
}

// checkVersion finds a Set that an upgrade has left out. A leader of this release raises its Set before it serves.
func (s *inspection) checkVersion() {
	if s.ClusterVersion > 0 && s.ClusterVersion < terms.MinClusterVersion {
		s.add(Problem{
			Kind: SetOutdated, Command: "seqctl nodes",
			Why: "Migrations, restores and changes of spaces are refused. Stop the whole cluster, and upgrade all nodes.",
		}, "Set %s is at cluster version %d, and this release needs %d", s.Name, s.ClusterVersion, terms.MinClusterVersion)
	}
}

func (s *inspection) checkQuorum() {
	var down, recovering []string
	var voters, votersUp int
	for _, n := range s.Stores {
		if s.IsSilent(n) {
			down = append(down, n.Id)
		} else if n.Voter && n.Role == "joining" {
			recovering = append(recovering, n.Id)
		}
		if n.Voter || n.Role != "joining" {
			voters++
			if !s.IsSilent(n) {
				votersUp++
			}
		}
	}
	if s.Leader() == nil && len(recovering) > 0 && votersUp-len(recovering) <= voters/2 {
		unreachable := ""
		if len(down) > 0 {
			unreachable = "; unreachable: " + strings.Join(down, ", ")
		}
		s.add(Problem{
			Kind: NoQuorum, Bad: true, Command: "seqctl nodes",
			Why: "Such stores may not vote. Start a majority with their latest data, or recover the Set as in " + status.RecoveryRunbook +
				"; " + status.CountersAdvice + ". If all are empty, seqsvr health on a node says what their bootstrap waits for.",
		}, "Set %s has no quorum: %d of %d stores run on empty or stale data (%s)%s", s.Name, len(recovering), len(s.Stores), strings.Join(recovering, ", "), unreachable)
		return
	}
	if s.Leader() == nil && len(down) > 0 && votersUp <= voters/2 {
		s.add(Problem{
			Kind: NoQuorum, Bad: true, Command: s.startCommand("storesvr"),
			Why: "Its keys are not served once the leases expire. Start the stores; service resumes when a majority is up. " +
				"If their data is gone, recover the Set as in " + status.RecoveryRunbook + "; " + status.CountersAdvice + ".",
		}, "Set %s has no quorum: %d of %d stores are unreachable (%s)", s.Name, len(down), len(s.Stores), strings.Join(down, ", "))
		return
	}
	if s.Leader() == nil {
		s.add(Problem{
			Kind: NoLeader, Bad: true, Command: "seqctl nodes",
			Why: "An election takes about a second. If this lasts, the stores cannot form a quorum and no key is served: check their logs, and their Raft and RPC ports.",
		}, "Set %s has no leader", s.Name)
	}
	for _, id := range down {
		p := Problem{Kind: StoreUnreachable, Node: id, Command: s.startCommand("storesvr"), Why: "The Set tolerates fewer failures until it is back. Start it."}
		if p.Command == startNode {
			p.Why += " If it lost its disk, it copies the data from the nodes in its peers or join setting."
		}
		s.add(p, "Set %s: store %s is unreachable", s.Name, id)
	}
}

func (s *inspection) checkReplication() {
	for _, n := range s.Stores {
		switch lag := s.Lag(n); {
		case s.IsSilent(n), n.Report.GetDiskStalledMs() > 0:
		case n.Applied == 0 && lag > 0:
			s.add(Problem{Kind: StoreLagging, Node: n.Id, Command: "seqctl nodes", Why: "It may be starting, or its RPC port may be blocked."},
				"Set %s: store %s does not report its progress", s.Name, n.Id)
		case lag > LagMax:
			s.add(Problem{Kind: StoreLagging, Node: n.Id, Command: "seqctl nodes", Why: "It catches up unless its disk is too slow."},
				"Set %s: store %s is %d entries behind", s.Name, n.Id, lag)
		}
	}
}

func (s *inspection) checkBackups() {
	for _, n := range s.Stores {
		r := n.Report
		every, age, failure := time.Duration(r.GetBackupEveryMs())*time.Millisecond, time.Duration(r.GetBackupAgeMs())*time.Millisecond, r.GetBackupFailure()
		uploadAge := time.Duration(r.GetUploadAgeMs()) * time.Millisecond
		p := Problem{Node: n.Id, Command: "seqctl backup FILE", Why: "The older the backup, the more numbers a restore has to skip."}
		switch {
		case every == 0:
		case r.GetUploadUrl() != "" && strings.Contains(failure, r.GetUploadUrl()):
			s.add(uploadProblem(BackupFailing, n.Id), "Set %s: backups fail on %s: %s", s.Name, n.Id, failure)
		case failure != "":
			p.Kind = BackupFailing
			s.add(p, "Set %s: backups fail on %s: %s", s.Name, n.Id, failure)
		case age > 2*every+time.Minute:
			p.Kind = BackupOverdue
			s.add(p, "Set %s: the newest backup is %v old on %s, but the interval is %v", s.Name, age.Round(time.Second), n.Id, every)
		case uploadAge > 2*every+time.Minute:
			s.add(uploadProblem(BackupOverdue, n.Id), "Set %s: the newest upload of %s is %v old, but the interval is %v", s.Name, n.Id, uploadAge.Round(time.Second), every)
		}
	}
}

func (s *inspection) checkFiles() {
	for _, n := range s.Stores {
		if path := n.Report.GetDataMissing(); path != "" {
			s.add(Problem{
				Kind: DataDeleted, Node: n.Id, Bad: true, Command: s.startCommand("storesvr"),
				Why: "It fails at its next flush or backup. Restart it on an empty directory, one store at a time, and it copies the data from the others. " +
					"If all are affected, stop the writers and follow " + status.RecoveryRunbook + ".",
			}, "Store %s runs on deleted data: %s is gone", n.Id, path)
		}
	}
}

// checkBackupCoverage reports a problem if a store's backup is outdated and no healthy store has an
// up-to-date backup.
func (s *inspection) checkBackupCoverage() {
	reason := ""
	for _, n := range s.Stores {
		if n.Report.GetBackupCovers() && !s.IsSilent(n) && s.Lag(n) <= LagMax {
			return
		}
		reason = cmp.Or(reason, n.Report.GetBackupOutdated())
	}
	if reason != "" {
		s.add(Problem{Kind: BackupOutdated, Command: "seqctl backup FILE", Why: "A restore could repeat numbers or lose settings. Take a backup; stores with backup_dir do so automatically."},
			"Set %s needs a new backup: %s", s.Name, reason)
	}
}

func (s *inspection) checkAllocs() {
	if len(s.Allocs) == 0 {
		s.add(Problem{Kind: NoAllocs, Bad: true, Command: s.startCommand("allocsvr"), Why: "Its keys are not served until one starts."}, "Set %s has no AllocSvr", s.Name)
		return
	}
	if s.Unowned > 0 {
		s.add(Problem{Kind: SectionsUnowned, Bad: true, Command: "seqctl nodes", Why: "The leader normally reassigns them within a second."},
			"Set %s: %d of %d sections have no owner", s.Name, s.Unowned, s.Sections)
	}
	for _, n := range s.Allocs {
		switch {
		case s.Expired(n):
			s.add(Problem{Kind: AllocUnreachable, Node: n.Id, Bad: true, Command: "seqctl nodes", Why: "Its sections are being reassigned. Check that it is running."},
				"The lease of %s has expired", n.Id)
		case n.State == Silent:
			s.add(Problem{Kind: AllocUnreachable, Node: n.Id, Bad: n.Sections > 0, Command: "seqctl nodes", Why: "Its sections are reassigned when its lease expires. Check that it is running."},
				"AllocSvr %s is unreachable", n.Id)
		case n.Unreachable != "":
			why := "It gets no sections until the leader can connect."
			if n.Sections > 0 {
				why = "It keeps its sections until a reachable node can take them."
			}
			s.add(Problem{Kind: AddressUnreachable, Node: n.Id, Bad: n.Sections > 0, Command: "seqctl nodes", Why: why + " Check its advertised address, DNS, firewall and certificate."},
				"The leader cannot reach %s at %s: %s", n.Id, n.Addr, n.Unreachable)
		case n.State == "idle" && s.Moving == 0:
			s.add(Problem{Kind: AllocIdle, Node: n.Id, Command: "seqctl rebalance", Why: "A node that failed repeatedly gets none for a few minutes. Rebalance to assign its share now."},
				"%s has no sections", n.Id)
		}
	}
}

func (s *inspection) checkCutover() {
	for _, n := range s.Allocs {
		if failure := n.Report.GetCutoverFailure(); failure != "" {
			s.add(Problem{
				Kind: CutoverFailing, Node: n.Id, Bad: true, Command: "seqctl cutover",
				Why: "Other keys are served. docs/use/replace-redis.md lists the remedies.",
			}, "%s refuses the keys of the cutover: %s", n.Id, failure)
		}
	}
}

func (s *inspection) checkLost() {
	for _, n := range s.Lost {
		start, remove := startTier("allocsvr"), fmt.Sprintf(`"seqctl nodes remove-alloc %s"`, n.Id)
		if s.combined(n.Id) {
			start, remove = startNode, fmt.Sprintf(`"seqctl nodes remove %s"`, n.Id)
		}
		why := "Its lease expired. Start it again or, if it is gone for good, run " + remove + "."
		if terms.PoolOf(n.Id) != "" {
			start, why = "seqctl nodes", "Its lease expired. The cluster forgets it five minutes after its sections have new owners. Check that the pool has enough members."
		}
		s.add(Problem{Kind: AllocLost, Node: n.Id, Command: start, Why: why}, "AllocSvr %s at %s is lost", n.Id, n.Addr)
	}
}

func (s *inspection) checkArenas() {
	for _, n := range s.Allocs {
		if n.Report.GetArenaFull() {
			s.add(Problem{
				Kind: ArenaFull, Node: n.Id, Bad: true, Command: s.restartCommand(n.Id),
				Why: "It refuses new keys. Free space on its file system, or change arena_max_mb or arena_high_water and restart it.",
			}, "The arena of %s is full at %d MB", n.Id, n.Report.ArenaLimitBytes>>20)
		}
		if n.Report.GetArenaDeleted() {
			s.add(Problem{
				Kind: ArenaDeleted, Node: n.Id, Command: s.restartCommand(n.Id),
				Why: "A crash would now leave gaps. A restart releases its keys without gaps and creates a new file.",
			}, "The arena file of %s was deleted", n.Id)
		}
		if have, want := n.Report.GetRequestWindowEffectiveMs(), n.Report.GetRequestWindowMs(); have < want {
			s.add(Problem{
				Kind: RequestWindowShort, Node: n.Id, Command: s.restartCommand(n.Id),
				Why: "Its deduplication cache overflowed, so a later retry gets a new number. Increase arena_max_mb, or request_entries_max if it is set, and restart it.",
			}, "AllocSvr %s deduplicates retries for %v instead of %v", n.Id, time.Duration(have/1000)*time.Second, time.Duration(want)*time.Millisecond)
		}
	}
}

func (s *inspection) checkExactSpaces() {
	if ms := s.ShortRequestWindowMs; ms != 0 {
		s.add(Problem{
			Kind: RequestWindowShort, Command: "seqctl status",
			Why: "Its stores ran out of room for request IDs, so a later retry gets a new number. " +
				"Increase store_memory_mb on the stores with the lowest seqsvr_store_request_ids_capacity and restart them in turn, or add a Set.",
		}, "Set %s deduplicates retries in exact spaces for %v instead of 20m0s", s.Name, time.Duration(ms/1000)*time.Second)
	}
}

func (s *inspection) checkCertificates() {
	var caExpiries []int64
	node := func(id string, r *seqpb.NodeReport) {
		s.checkExpiry(Problem{
			Kind: CertificateExpiring, Node: id, Command: "seqctl certs renew DIR",
			Why: "New connections fail after that. Renew it and copy the files to the node; it reloads them.",
		}, "The certificate of "+id, r.GetCertExpiryMs())
		if reason := r.GetCertRefused(); reason != "" {
			s.add(Problem{
				Kind: CertificateRefused, Node: id, Command: "seqctl certs renew DIR",
				Why: "The previous one stays in use until the node restarts. Before then, copy both its certificate and its key, and ca.crt, to the node; renew them if they are at fault.",
			}, "%s has refused its new certificate: %s", id, reason)
		}
		if ms := r.GetCaExpiryMs(); ms != 0 {
			caExpiries = append(caExpiries, ms)
		}
	}
	for _, n := range s.Stores {
		node(n.Id, n.Report)
	}
	for _, n := range s.Allocs {
		node(n.Id, n.Report)
	}
	if len(caExpiries) > 0 {
		s.checkExpiry(Problem{
			Kind: CAExpiring, Command: "seqctl certs rotate-ca DIR",
			Why: `New connections fail after that. Follow "Rotate the CA" in docs/operate/security.md.`,
		}, "The CA certificate of Set "+s.Name, slices.Min(caExpiries))
	}
}

func (s *inspection) checkExpiry(p Problem, subject string, ms int64) {
	at, verb := time.UnixMilli(ms), "expires"
	left := at.Sub(s.now)
	if ms == 0 || left >= certs.ExpiryWarning {
		return
	}
	if left <= 0 {
		verb = "expired"
	}
	p.Bad = left < expiryCritical
	s.add(p, "%s %s on %s", subject, verb, at.UTC().Format("2006-01-02 15:04 MST"))
}

func checkMove(m *seqpb.MoveStatus, sets []Set) []Problem {
	to := slices.IndexFunc(sets, func(s Set) bool { return s.Name == m.To })
	switch {
	case m.State == "aborting" && to >= 0 && sets[to].Leader() == nil:
		return []Problem{{
			Kind: MoveStalled, Set: m.From, What: fmt.Sprintf("Move %d from %s to %s waits for Set %s to confirm the abort", m.Id, m.From, m.To, m.To),
			Why:     "Bring a majority of its stores back. Only if they are lost for good:",
			Command: fmt.Sprintf("seqctl set abort %d --target-lost", m.Id),
		}}
	case m.State != "aborting" && m.Reason != "":
		return []Problem{{
			Kind: MoveStalled, Set: m.From, What: fmt.Sprintf("Move %d from %s to %s is stalled: %s", m.Id, m.From, m.To, m.Reason),
			Why: "It is retried automatically.", Command: fmt.Sprintf("seqctl set status %d", m.Id),
		}}
	}
	return nil
}
