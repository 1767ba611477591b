package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/prometheus/procfs"
)

// results is the content of comparison.json.
type results struct {
	Complete  bool             `json:"complete"`
	Problems  []string         `json:"problems,omitempty"`
	Started   time.Time        `json:"started"`
	CPU       string           `json:"cpu"`
	Cores     int              `json:"cores"`
	Rounds    int              `json:"rounds"`
	Callers   int              `json:"callers"`
	Seconds   float64          `json:"seconds"`
	Warmup    float64          `json:"warmup_seconds"`
	Workloads []workload       `json:"workloads"`
	Systems   []*systemResults `json:"systems"`
	// RoundTripMS and SyncMS are the added delays.
	RoundTripMS float64 `json:"round_trip_ms,omitempty"`
	SyncMS      float64 `json:"sync_ms,omitempty"`
	// SteadyNames is 0 unless the steady workload was selected.
	SteadyNames int `json:"steady_names,omitempty"`
	// Users is 0 unless a users workload was selected.
	Users int `json:"users,omitempty"`
	// Clients is 0 or 1 unless the calls were spread over a fleet.
	Clients int `json:"clients,omitempty"`
	// Flags are those of a published result.
	Flags string `json:"flags,omitempty"`
	// Output has the lines that a part printed, if it is not a comparison.
	Output []string `json:"output,omitempty"`
}

type systemResults struct {
	system
	Versions []string `json:"versions"`
	// Medians and Samples are keyed by workload.
	Medians map[string]sample   `json:"medians"`
	Samples map[string][]sample `json:"samples"`
	Kills   []killResult        `json:"kills,omitempty"`
	Steady  *steadyResult       `json:"steady,omitempty"`
	Loss    []second            `json:"loss,omitempty"`
	Push    *pushResult         `json:"push,omitempty"`
	Surge   *surgeResult        `json:"surge,omitempty"`
}

func newResults(o *options) *results {
	r := &results{
		Started: time.Now(), CPU: cpuModel(), Cores: runtime.NumCPU(),
		Rounds: o.rounds, Callers: o.callers, Clients: o.clients, Seconds: o.duration.Seconds(), Warmup: o.warmup.Seconds(),
		RoundTripMS: o.delays.roundTrip.Seconds() * 1000, SyncMS: o.delays.sync.Seconds() * 1000,
	}
	if o.runs(steadyWorkload) {
		r.SteadyNames = o.steady.names
	}
	if o.runsUsers() {
		r.Users = o.users
	}
	for _, w := range workloads {
		if slices.Contains(o.workloads, w.Name) {
			r.Workloads = append(r.Workloads, w)
		}
	}
	for _, s := range allSystems() {
		if slices.Contains(o.systems, s.Name) {
			r.Systems = append(r.Systems, &systemResults{system: s, Medians: map[string]sample{}, Samples: map[string][]sample{}})
		}
	}
	return r
}

func cpuModel() string {
	if fs, err := procfs.NewDefaultFS(); err == nil {
		if cpus, err := fs.CPUInfo(); err == nil && len(cpus) > 0 && cpus[0].ModelName != "" {
			return cpus[0].ModelName
		}
	}
	return runtime.GOARCH
}

func rateOf(s sample) float64 { return s.PerSecond }
func p50Of(s sample) float64  { return s.P50 }
func p99Of(s sample) float64  { return s.P99 }
func p999Of(s sample) float64 { return s.P999 }
func cpuOf(s sample) float64  { return s.CPU }

func databaseCPUOf(s sample) float64 { return s.DatabaseCPU }

func (s *systemResults) add(workload string, m sample) {
	all := append(s.Samples[workload], m)
	s.Samples[workload] = all
	median := func(field func(sample) float64) float64 { return spreadOf(all, field).median }
	summary := sample{
		PerSecond: median(rateOf), P50: median(p50Of), P99: median(p99Of), P999: median(p999Of), CPU: median(cpuOf),
		DatabaseCPU: median(databaseCPUOf), MissedSchedule: m.MissedSchedule || s.Medians[workload].MissedSchedule,
	}
	if m.StoreOperations != nil {
		summary.StoreOperations = new(median(func(s sample) float64 { return *s.StoreOperations }))
	}
	s.Medians[workload] = summary
}

type spread struct{ low, median, high float64 }

func spreadOf[T any](rounds []T, field func(T) float64) spread {
	n := len(rounds)
	if n == 0 {
		return spread{}
	}
	values := make([]float64, n)
	for i, r := range rounds {
		values[i] = field(r)
	}
	slices.Sort(values)
	return spread{values[0], (values[(n-1)/2] + values[n/2]) / 2, values[n-1]}
}

func (r *results) method() string {
	text := fmt.Sprintf("The client and all servers share %d cores.", r.Cores)
	if r.SteadyNames == 0 || len(r.Workloads) > 0 {
		text = fmt.Sprintf("Medians of %d × %g s with %d callers. %s", r.Rounds, r.Seconds, r.Callers, text)
	}
	if r.Clients > 1 {
		text = fmt.Sprintf("%d clients with TLS. %s", r.Clients, text)
	}
	if r.Users > 0 {
		text += fmt.Sprintf(" There are %s users.", commas(r.Users))
	}
	if r.RoundTripMS > 0 || r.SyncMS > 0 {
		text += fmt.Sprintf(" Each round trip takes %g ms longer, and each sync %g ms.", r.RoundTripMS, r.SyncMS)
	}
	return text
}

// system returns a system's results, which are empty if it was not measured.
func (r *results) system(name string) *systemResults {
	for _, s := range r.Systems {
		if s.Name == name {
			return s
		}
	}
	return &systemResults{}
}

func (r *results) save(dir string) error {
	err := errors.Join(writeJSON(filepath.Join(dir, "comparison.json"), r), writeFile(filepath.Join(dir, "comparison.md"), r.markdown()))
	if len(r.withLoss()) > 0 {
		err = errors.Join(err, writeFile(filepath.Join(dir, "loss.svg"), r.lossPlot()))
	}
	if len(r.withSurge()) > 0 {
		err = errors.Join(err, writeFile(filepath.Join(dir, "surge.svg"), r.surgePlot()))
	}
	return err
}

func readJSON(path string, into any) error {
	encoded, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(encoded, into); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func writeJSON(path string, value any) error {
	encoded, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	return writeFile(path, string(encoded)+"\n")
}

func writeFile(path, text string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(text), 0o644)
}
