package status

import "github.com/seqsvr/seqsvr/proto/gen/seqpb"

// The settings that a SpaceSet request can change.
const (
	SettingExact   = "exact"
	SettingMaxJump = "max_jump"
	SettingWorkers = "workers"
	SettingDropped = "dropped"
)

// UnknownSetting refuses a SpaceSet request with any other setting.
func UnknownSetting(name string) *seqpb.Refusal {
	return Invalid("a space has no setting %.40q: want %s, %s, %s or %s",
		name, SettingExact, SettingMaxJump, SettingWorkers, SettingDropped)
}
