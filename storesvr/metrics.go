package storesvr

import (
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/leader"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

var storeDescs []*prometheus.Desc

func storeDesc(name, help string, labels ...string) *prometheus.Desc {
	d := prometheus.NewDesc("seqsvr_store_"+name, help, labels, nil)
	storeDescs = append(storeDescs, d)
	return d
}

var (
	descLeader    = storeDesc("leader", "1 while this node is the active leader.")
	descTerm      = storeDesc("raft_term", "Raft term.")
	descApplied   = storeDesc("applied_index", "Index of the last entry applied.")
	descContact   = storeDesc("raft_last_contact_seconds", "Time since a follower last heard from the leader; 0 on the leader.")
	descDiffer    = storeDesc("differ", "1 while stores of the Set have different counters and no majority agrees.")
	descSessions  = storeDesc("sessions", "Sessions of AllocSvrs that are alive, as applied here.")
	descSections  = storeDesc("sections", "Sections of the Set.")
	descKeys      = storeDesc("keys", "Keys that the Set stores, at the last count. Only the leader exports it.", "set")
	descUnowned   = storeDesc("sections_unowned", "Sections without an owner.")
	descMoving    = storeDesc("sections_moving", "Sections being moved; 0 on followers.")
	descUnclean   = storeDesc("unclean_epochs", "Epochs that ended without a release and are not settled yet.")
	descDirty     = storeDesc("overlay_dirty_keys", "Changes that are not merged into the blocks of the state file yet.")
	descFlush     = storeDesc("flush_seconds", "Flushes of changed keys to the state file.")
	descBatches   = storeDesc("batches_total", "Batches of AllocSvrs that this node has committed as the leader.")
	descOps       = storeDesc("operations_total", "Operations in those batches.")
	descRefused   = storeDesc("refusals_total", "Refusals, by what was refused (request, batch, operation) and why.", "what", "kind")
	descSnapshots = storeDesc("snapshots_total", "Snapshots taken.")
	descRestored  = storeDesc("snapshots_restored_total", "Snapshots received from a leader and restored.")
	descExported  = storeDesc("keys_exported_total", "Records sent to another Set in migrations, including retries.")
	descImported  = storeDesc("keys_imported_total", "Migrated records that this node committed as leader of the target Set, including retries.")
	descParts     = storeDesc("move_parts_total", "Migration chunks that this node completed as coordinator, by outcome (moved, aborted).", "outcome")
	descMapOf     = storeDesc("set_map_version", "Version of the Set map, as applied here.")
	descMapSets   = storeDesc("set_map_member", "1 for each Set in the Set map, as applied here.", "set")

	descLogPending = storeDesc("log_sync_pending_seconds", "How long the current write to the Raft log has taken; 0 if there is none.")
	descRoundTrip  = storeDesc("peer_round_trip_seconds", "Typical time of a heartbeat to a follower. Only the leader exports it.", "peer")
	descOverlap    = storeDesc("commits_overlap", "1 while this store leads and may have two commits in flight, because its network takes about as long as the disks, or longer.")
	descElections  = storeDesc("elections_total", "Elections in which this store has voted, for itself or for another.")

	descBackupAge      = storeDesc("backup_age_seconds", "Age of this store's newest scheduled backup.")
	descUploadAge      = storeDesc("backup_upload_age_seconds", "Age of this store's newest backup in the bucket. Absent while it knows of none.")
	descBackupInterval = storeDesc("backup_interval_seconds", "Configured time between scheduled backups.")
	descBackupFailures = storeDesc("backup_failures_total", "Scheduled backups that failed, and failed attempts to bring the bucket up to date.")
	descBackupOutdated = storeDesc("backup_outdated", "1 if the newest backup that this store knows no longer covers the Set. Absent before the first backup or restore.")
	descRequests       = storeDesc("request_ids", "Request IDs of exact spaces that the Set remembers.")
	descRequestsMax    = storeDesc("request_ids_capacity", "Request IDs of applications that fit this store's store_memory_mb. The smallest in a Set is its limit.")
	descRetention      = storeDesc("request_window_effective_seconds", "How long the Set keeps request IDs of exact spaces: 1200, or less while store_memory_mb limits them.")
	descPeakRate       = storeDesc("key_peak_rate", "Highest recent allocation rate of one key, in numbers per second. Default restore margins derive from it.")
)

var descSet = prometheus.NewDesc("seqsvr_set_info", "The Set of this node; always 1.", []string{"set"}, prometheus.Labels{"tier": "store"})

type collector struct{ n *Node }

// Collector returns a Prometheus collector of the node's metrics, for the caller to register.
func (n *Node) Collector() prometheus.Collector { return collector{n} }

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range storeDescs {
		ch <- d
	}
	c.n.moves.Counts().Frozen.Describe(ch)
	c.n.group.Speeds().Writes.Describe(ch)
	ch <- descSet
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	n := c.n
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	counter := func(d *prometheus.Desc, v uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...)
	}
	gauge(descSet, 1, n.cfg.Set)
	gauge(descLeader, oneIf(n.leader.Leading() != nil))
	gauge(descMoving, float64(n.leader.Moving()))
	group := n.group.Status()
	gauge(descTerm, float64(group.Term))
	if group.Leads {
		gauge(descContact, 0)
	} else if at := group.LastContact; !at.IsZero() { // zero until the first contact with a leader
		gauge(descContact, time.Since(at).Seconds())
	}
	speeds := n.group.Speeds()
	speeds.Writes.Collect(ch)
	gauge(descLogPending, speeds.Disk.Pending.Seconds())
	counter(descElections, speeds.Elections)
	gauge(descOverlap, oneIf(speeds.Overlapping))
	for peer, roundTrip := range speeds.RoundTrips {
		gauge(descRoundTrip, roundTrip.Seconds(), peer)
	}
	if keys, counted := n.census.Keys(); counted {
		gauge(descKeys, float64(keys), n.cfg.Set)
	}
	var requests int
	var retention time.Duration
	gauge(descDiffer, oneIf(n.group.Differ() != ""))
	n.collectState(gauge)
	_ = n.group.Read(func(st *state.State) {
		requests, retention = st.Requests.Len()+st.Generated.Len(), st.Requests.Retention(time.Now())
	})
	gauge(descRequests, float64(requests))
	gauge(descRequestsMax, float64(n.cfg.RequestIDs))
	gauge(descRetention, retention.Seconds())
	gauge(descPeakRate, float64(n.group.Growth().PeakAt(time.Now())))
	if covers, outdated := n.admin.BackupCoverage(); covers {
		gauge(descBackupOutdated, 0)
	} else if outdated != "" {
		gauge(descBackupOutdated, 1)
	}
	if every := n.backups.Every(); every > 0 {
		gauge(descBackupInterval, every.Seconds())
		counter(descBackupFailures, n.backups.Failures()+n.uploads.Failures())
		if _, made := n.uploads.Newest(); !made.IsZero() {
			gauge(descUploadAge, time.Since(made).Seconds())
		}
		if made, _ := n.backups.Newest(); !made.IsZero() {
			gauge(descBackupAge, time.Since(made).Seconds())
		}
	}
	gauge(descDirty, float64(n.st.Keys.Dirty()))
	flushes, took := n.st.Keys.Flushes()
	ch <- prometheus.MustNewConstSummary(descFlush, flushes, took.Seconds(), nil)
	did := n.leader.Counts()
	counter(descBatches, did.Batches.Load())
	counter(descOps, did.Ops.Load())
	counter(descSnapshots, group.Taken)
	counter(descRestored, group.Restored)
	moved := n.moves.Counts()
	counter(descExported, moved.Exported.Load())
	counter(descImported, moved.Imported.Load())
	counter(descParts, moved.Parts.Load(), "moved")
	counter(descParts, moved.PartsAborted.Load(), "aborted")
	moved.Frozen.Collect(ch)
	refused := func(what string, r *leader.Refusals, kind func(int) string) {
		for i := range r {
			if v := r[i].Load(); v > 0 {
				counter(descRefused, v, what, kind(i))
			}
		}
	}
	fenced := func(i int) string { return state.Refusal(i).String() }
	refused("request", &did.Requests, requestKind)
	refused("batch", &did.RefusedBatches, fenced)
	refused("operation", &did.RefusedOps, fenced)
}

func (n *Node) collectState(gauge func(*prometheus.Desc, float64, ...string)) {
	var applied, mapVersion uint64
	var sessions, sections, unowned, unclean int
	var mapSets []string
	// Read fails if the state machine has failed; the state metrics are then omitted.
	if n.group.Read(func(st *state.State) {
		mapVersion, mapSets = st.Meta.Published.Map.Version, slices.Clone(st.Meta.Published.Map.Sets)
		applied, sessions, sections = st.Applied, len(st.Meta.Sessions), len(st.Meta.Sections)
		for i := range st.Meta.Sections {
			unclean += len(st.Meta.Sections[i].Unclean)
			if st.Meta.Sections[i].Owner == 0 {
				unowned++
			}
		}
	}) != nil {
		return
	}
	gauge(descApplied, float64(applied))
	gauge(descMapOf, float64(mapVersion))
	for _, set := range mapSets {
		gauge(descMapSets, 1, set)
	}
	gauge(descSessions, float64(sessions))
	gauge(descSections, float64(sections))
	gauge(descUnowned, float64(unowned))
	gauge(descUnclean, float64(unclean))
}

// requestKind returns the metric label of a refusal code, such as "not leader" for
// REFUSAL_NOT_LEADER.
func requestKind(i int) string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(seqpb.RefusalCode(i).String(), "REFUSAL_"), "_", " "))
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
