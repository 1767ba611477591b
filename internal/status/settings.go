package status

import "github.com/seqsvr/seqsvr/proto/gen/seqpb"

// The settings that a SpaceSet request can change.
const (
	SettingExact   = "exact"
	SettingMaxJump = "max_jump"
	SettingWorkers = "workers"
)

// UnknownSetting refuses a SpaceSet request with any other setting.
func UnknownSetting(name string) *seqpb.Refusal {
	return Refusal(seqpb.RefusalCode_REFUSAL_INVALID, "a space has no setting %.40q: want %s, %s or %s", name, SettingExact, SettingMaxJump, SettingWorkers)
}
