package arena

import (
	"errors"
	"fmt"
)

// ErrNone means that no previous process left an arena.
var ErrNone = errors.New("no arena of an earlier process")

// ErrNotReady means that the arena is closed, or that neither Reset nor Adopt has been called yet.
var ErrNotReady = errors.New("arena has no session yet")

// Reason is the reason why an arena failed verification.
type Reason string

const (
	ReasonTorn      Reason = "torn header"
	ReasonMagic     Reason = "not an arena"
	ReasonOldFormat Reason = "older format"
	ReasonNewFormat Reason = "newer format"
	ReasonHeader    Reason = "header checksum"
	ReasonCluster   Reason = "other cluster"
	ReasonNode      Reason = "other node"
	ReasonBoot      Reason = "other boot"
	ReasonSize      Reason = "wrong size"
	ReasonSections  Reason = "section table"
	ReasonDirectory Reason = "slot directory"
	ReasonCell      Reason = "cell"
	ReasonIntent    Reason = "intent"
)

// UntrustedError reports why an earlier process's arena cannot be used. The caller must reset the
// arena and start a new session. The stores then record the lost reservations as gaps.
type UntrustedError struct {
	Path   string
	Reason Reason
	// Off and Len locate the bytes that failed verification. If Len is 0, the error concerns the
	// whole file.
	Off, Len int64
	Detail   string
}

func (e *UntrustedError) Error() string {
	at := ""
	if e.Len > 0 {
		at = fmt.Sprintf(" at bytes %d–%d", e.Off, e.Off+e.Len-1)
	}
	return fmt.Sprintf("arena %s is not trusted: %s%s: %s", e.Path, e.Reason, at, e.Detail)
}

// CorruptCellError is the panic value for a counter that fails its checksum. The cause is faulty
// memory or a use after free. The process should exit; the next one will reject the arena.
type CorruptCellError struct{ Word, Salt uint64 }

func (e *CorruptCellError) Error() string {
	return fmt.Sprintf("arena cell is corrupt (word %#016x, salt %#016x): restart this process and test the machine's memory", e.Word, e.Salt)
}
