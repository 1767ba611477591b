package answers

import (
	"strconv"
	"time"

	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Status is the cluster status that seqctl prints.
type Status = clusterStatus[Set, Move]

type clusterStatus[S, M any] struct {
	Cluster      string `json:"cluster"`
	ClusterID    string `json:"cluster_id"`
	Sets         []S    `json:"sets"`
	MapVersion   uint64 `json:"map_version"`
	RouteVersion uint64 `json:"route_version"`
	// Moves are the migrations in progress.
	Moves []M `json:"moves"`
	// Problems are human-readable descriptions of what is wrong, most severe first.
	Problems []string `json:"problems"`
	// Advice lists the entries of Problems again, each with its impact and remedy.
	Advice []health.Problem `json:"advice"`
}

// Set is one Set of the cluster.
type Set struct {
	Name         string   `json:"name"`
	Ranges       []string `json:"ranges"`
	Stores       []Store  `json:"stores"`
	Allocs       []Alloc  `json:"allocs"`
	RouteVersion uint64   `json:"route_version"`
	Sections     uint32   `json:"sections"`
	Unowned      uint32   `json:"unowned"`
	Moving       uint32   `json:"moving"`
	// ClusterVersion is the version that all nodes of the Set support.
	ClusterVersion uint32 `json:"cluster_version"`
	// Lost lists the AllocSvrs whose lease expired and that have neither rejoined nor been removed.
	Lost []LostAlloc `json:"lost,omitempty"`
	// Closed explains why the Set has stopped serving and must be restored or reopened. It is empty
	// otherwise.
	Closed string `json:"closed,omitempty"`
	// Differ is a message that is set if the stores' copies of the counters do not match.
	Differ string `json:"differ,omitempty"`
	// Backup is the state of the leader's automatic backups, or nil if they are disabled.
	Backup *Backup      `json:"backup,omitempty"`
	Facts  health.Facts `json:"facts"`
	// Said is the Set's original status report, from which the other fields are derived.
	Said health.Set `json:"-"`
}

// Clock returns the time on the leader's clock when it reported this status.
func (s *Set) Clock() time.Time { return time.UnixMilli(int64(s.Said.ClockMs)) }

// Store is a StoreSvr.
type Store struct {
	ID            string `json:"id"`
	Addr          string `json:"addr"`
	RaftAddr      string `json:"raft_addr"`
	Role          string `json:"role"`
	Applied       uint64 `json:"applied"`
	Voter         bool   `json:"voter"`
	LastContactMS uint64 `json:"last_contact_ms"`
	Unreachable   bool   `json:"unreachable,omitempty"`
	Version       string `json:"version,omitempty"`
	// Disk is "stalled" or "slow" if the store reports that, and otherwise empty.
	Disk string `json:"disk,omitempty"`
	// WriteMS is how long a write to the Raft log usually takes, and RoundTripMS how long a heartbeat
	// from the leader does. Each is 0 if it is unknown.
	WriteMS     float64 `json:"write_ms,omitempty"`
	RoundTripMS float64 `json:"round_trip_ms,omitempty"`
}

func diskOf(n *seqpb.StoreStatus) string {
	switch {
	case n.Report.GetDiskStalledMs() > 0:
		return "stalled"
	case n.Report.GetDiskSlow():
		return "slow"
	}
	return ""
}

// LostAlloc is an AllocSvr whose lease expired.
type LostAlloc struct {
	ID   string `json:"id"`
	Addr string `json:"addr"`
}

// Alloc is an AllocSvr.
type Alloc struct {
	ID        string  `json:"id"`
	Addr      string  `json:"addr"`
	State     string  `json:"state"`
	Sections  uint32  `json:"sections"`
	Keys      uint64  `json:"keys"`
	Rate      float64 `json:"rate"`
	LeaseMS   int64   `json:"lease_ms"`
	Session   uint64  `json:"session"`
	RedisAddr string  `json:"redis_addr,omitempty"`
	HTTPAddr  string  `json:"http_addr,omitempty"`
	Version   string  `json:"version,omitempty"`
	// Steps lists, for each space, how many numbers the node reserves at a time.
	Steps []Steps `json:"steps"`
	// StoreMS is the latency of the AllocSvr's store requests, or 0 if it has made none.
	StoreMS float64 `json:"store_ms"`
}

// Steps gives the smallest and largest range that a node reserves in a space. Min equals Max if the
// size is fixed.
type Steps struct {
	Space        string  `json:"space"`
	Policy       string  `json:"policy"`
	Min          uint64  `json:"min"`
	Max          uint64  `json:"max"`
	TargetMS     uint64  `json:"target_ms,omitempty"`
	Reservations uint64  `json:"raises"`
	MeanStep     float64 `json:"mean_step"`
	Numbers      uint64  `json:"-"`
	Resident     bool    `json:"resident,omitempty"`
}

func stepsOf(pbs []*seqpb.SpaceSteps) []Steps {
	all := []Steps{}
	for _, s := range pbs {
		j := Steps{Space: s.Space, Policy: "fixed", Min: s.Min, Max: s.Max, TargetMS: s.TargetMs, Reservations: s.Raises, Numbers: s.Numbers, Resident: s.Resident}
		if s.Adaptive {
			j.Policy = "adaptive"
		}
		if s.Raises > 0 {
			j.MeanStep = float64(s.Numbers) / float64(s.Raises)
		}
		all = append(all, j)
	}
	return all
}

// StatusOf builds a Status from the Sets' reply and the migrations in progress.
func StatusOf(rep *seqpb.StatusReply, moves []Move) *Status {
	j := &Status{Cluster: rep.Cluster, ClusterID: rep.ClusterId, MapVersion: rep.MapVersion, Sets: []Set{}, Moves: append([]Move{}, moves...)}
	for _, s := range rep.Sets {
		set := Set{
			Name: s.Name, Ranges: append([]string{}, s.Ranges...), Stores: []Store{}, Allocs: []Alloc{},
			RouteVersion: s.RouteVersion, Sections: s.Sections, Unowned: s.Unowned, Moving: s.Moving,
			ClusterVersion: max(1, s.ClusterVersion), Closed: s.Closed, Differ: s.Differ, Backup: backupOf(s), Said: health.Set{SetStatus: s},
		}
		set.Facts = health.FactsOf(&set.Said, time.Now())
		for _, n := range s.Stores {
			set.Stores = append(set.Stores, Store{
				ID: n.Id, Addr: n.Addr, RaftAddr: n.RaftAddr, Role: n.Role, Applied: n.Applied, Voter: n.Voter,
				LastContactMS: n.LastContactMs, Unreachable: set.Said.IsSilent(n), Version: n.Version,
				Disk: diskOf(n), WriteMS: float64(n.Report.GetLogWriteUs()) / 1000, RoundTripMS: float64(n.RoundTripUs) / 1000,
			})
		}
		for _, n := range s.Lost {
			set.Lost = append(set.Lost, LostAlloc{n.Id, n.Addr})
		}
		for _, n := range s.Allocs {
			set.Allocs = append(set.Allocs, Alloc{
				n.Id, n.Addr, set.Said.State(n), n.Sections, n.Keys, n.Rate, n.LeaseMs, n.Session, n.RedisAddr, n.HttpAddr, n.Version, stepsOf(n.Steps), n.StoreMs,
			})
		}
		j.RouteVersion = max(j.RouteVersion, s.RouteVersion)
		j.Sets = append(j.Sets, set)
	}
	said, under := ReportsOf(j)
	j.Problems, j.Advice = []string{}, health.Problems(said, under, time.Now())
	for _, p := range j.Advice {
		j.Problems = append(j.Problems, p.String())
	}
	return j
}

// report is a part of a status that was derived from a report of type T.
type report[T any] interface{ said() T }

func (s Set) said() health.Set                { return s.Said }
func (s ConsoleSet) said() health.Set         { return s.Said }
func (m Move) said() *seqpb.MoveStatus        { return m.Said }
func (m ConsoleMove) said() *seqpb.MoveStatus { return m.Said }

// ReportsOf returns the original reports of the Sets and migrations in a status.
func ReportsOf[S report[health.Set], M report[*seqpb.MoveStatus]](j *clusterStatus[S, M]) (sets []health.Set, moves []*seqpb.MoveStatus) {
	for i := range j.Sets {
		sets = append(sets, j.Sets[i].said())
	}
	for i := range j.Moves {
		moves = append(moves, j.Moves[i].said())
	}
	return sets, moves
}

// Backup is the state of a leader's automatic backups.
type Backup struct {
	// Made is the creation time of the newest backup, or empty if there is none yet.
	Made    string `json:"made,omitempty"`
	EveryMS uint64 `json:"every_ms"`
	Failure string `json:"failure,omitempty"`
}

func backupOf(s *seqpb.SetStatus) *Backup {
	if s.BackupEveryMs == 0 {
		return nil
	}
	k := &Backup{EveryMS: s.BackupEveryMs, Failure: s.BackupFailure}
	if s.BackupMs > 0 {
		k.Made = time.UnixMilli(int64(s.BackupMs)).UTC().Format(time.RFC3339)
	}
	return k
}

// Move is a migration of key ranges between Sets.
type Move struct {
	ID     string   `json:"id"`
	From   string   `json:"from"`
	To     string   `json:"to"`
	Ranges []string `json:"ranges"`
	State  string   `json:"state"`
	Reason string   `json:"reason,omitempty"`
	Keys   uint64   `json:"keys"`
	// KeysTotal is an estimate; 0 when not known.
	KeysTotal uint64 `json:"keys_total"`
	Parts     uint32 `json:"parts"`
	// FrozenMS is the longest time for which the migration paused allocation on a chunk of keys.
	FrozenMS      float64           `json:"frozen_ms"`
	FrozenP99MS   float64           `json:"frozen_p99_ms"`
	KeysPerSecond float64           `json:"keys_per_second"`
	ETASeconds    float64           `json:"eta_seconds"`
	Seconds       float64           `json:"seconds"`
	Checksum      string            `json:"checksum"`
	Moved         []string          `json:"moved"`
	Said          *seqpb.MoveStatus `json:"-"`
}

// MoveOf converts a migration's status.
func MoveOf(m *seqpb.MoveStatus) Move {
	j := Move{
		ID: strconv.FormatUint(m.Id, 10), From: m.From, To: m.To, Ranges: append([]string{}, m.Ranges...), State: m.State, Reason: m.Reason,
		Keys: m.Keys, KeysTotal: m.KeysTotal, Parts: m.Parts, FrozenMS: m.FrozenMaxMs, FrozenP99MS: m.FrozenP99Ms,
		KeysPerSecond: m.KeysPerSecond, ETASeconds: m.EtaSeconds, Checksum: m.Checksum, Moved: append([]string{}, m.Moved...), Said: m,
	}
	if m.EndedMs > m.StartedMs {
		j.Seconds = float64(m.EndedMs-m.StartedMs) / 1000
	}
	return j
}

// Values of Move.State. MoveDone and MoveAborted are final.
const (
	MoveDone    = "done"
	MoveAborted = "aborted"
)

// UnderWay reports whether the migration is still in progress.
func (m *Move) UnderWay() bool { return m.State != MoveDone && m.State != MoveAborted }

// MovesUnderWay converts the migrations that have not ended.
func MovesUnderWay(all []*seqpb.MoveStatus) (running []Move) {
	for _, pb := range all {
		if m := MoveOf(pb); m.UnderWay() {
			running = append(running, m)
		}
	}
	return running
}

// SetList lists the cluster's Sets and their key ranges.
type SetList struct {
	MapVersion uint64       `json:"map_version"`
	Sets       []SetSummary `json:"sets"`
	Unassigned []string     `json:"unassigned"`
}

// SetSummary is one Set in a SetList.
type SetSummary struct {
	Name      string   `json:"name"`
	Directory bool     `json:"directory"`
	Health    string   `json:"health"`
	Ranges    []string `json:"ranges"`
	Stores    []string `json:"stores"`
	StoresUp  uint32   `json:"stores_up"`
	AllocsUp  uint32   `json:"allocs_up"`
	Keys      uint64   `json:"keys"`
	Rate      float64  `json:"rate"`
	// Moves has the IDs of the migrations in progress from or to the Set.
	Moves []string `json:"moves"`
	// StoredKeys is omitted while it is unknown. Keys counts only those in the AllocSvrs' memory.
	StoredKeys *uint64 `json:"stored_keys,omitempty"`
}

// SetListOf converts the directory's reply.
func SetListOf(rep *seqpb.SetListReply) SetList {
	j := SetList{MapVersion: rep.MapVersion, Sets: []SetSummary{}, Unassigned: append([]string{}, rep.Unassigned...)}
	for _, s := range rep.Sets {
		var stored *uint64
		if s.KeysCounted {
			stored = new(s.StoredKeys)
		}
		j.Sets = append(j.Sets, SetSummary{
			Name: s.Name, Directory: s.Directory, Health: s.Health, StoredKeys: stored,
			Ranges: append([]string{}, s.Ranges...), Stores: append([]string{}, s.Stores...),
			StoresUp: s.StoresUp, AllocsUp: s.AllocsUp, Keys: s.Keys, Rate: s.Rate, Moves: moveNames(s.Moves),
		})
	}
	return j
}

func moveNames(ids []uint64) []string {
	names := []string{}
	for _, id := range ids {
		names = append(names, strconv.FormatUint(id, 10))
	}
	return names
}
