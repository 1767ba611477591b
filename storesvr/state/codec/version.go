package codec

import (
	"math"
	"reflect"
	"strconv"
	"sync"

	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Each encoded value starts with a version number: the oldest cluster version that can represent
// it. A struct field added in version N has the tag `since:"N"`. While such a field is zero, it is
// left out, so older binaries can still decode the value.

// commandSince returns the cluster version that introduced a command.
func commandSince(c state.Command) byte {
	switch c := c.(type) {
	case state.SetVersion:
		// Label the upgrade command with the version that it enables. A binary that does not
		// support that version then fails to decode the command, and stops.
		return byte(max(2, c.Version))
	case state.SetKey, state.Preload, state.RemoveLost:
		return 2
	case state.NoteRecovery, state.RestoreUsers:
		return state.RecoveryVersion
	case state.Round, state.SetExact, state.FinishSwitch, state.ImportRequests:
		return state.RoundVersion
	case state.SetMaxJump, state.SetWorkers:
		return state.SpaceSettingsVersion
	case state.SettleMany:
		return state.SettleManyVersion
	case state.DropSpace:
		return state.DropSpaceVersion
	}
	return 1
}

// schema caches the `since` struct tags of a type.
type schema struct {
	// The cluster version that introduced each field of a struct.
	since []byte
	// The highest cluster version that any field needs, including nested fields.
	newest byte
}

var schemas sync.Map // maps reflect.Type to *schema

func schemaOf(t reflect.Type) *schema {
	if s, ok := schemas.Load(t); ok {
		return s.(*schema)
	}
	s := &schema{newest: 1}
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		s.newest = schemaOf(t.Elem()).newest
	case reflect.Struct:
		for f := range t.Fields() {
			since := fieldSince(f)
			s.since = append(s.since, since)
			if since != never {
				s.newest = max(s.newest, since, schemaOf(f.Type).newest)
			}
		}
	}
	schemas.Store(t, s)
	return s
}

const never = math.MaxUint8

func fieldSince(f reflect.StructField) byte {
	tag, tagged := f.Tag.Lookup("since")
	switch {
	case !tagged:
		return 1
	case tag == "never":
		return never
	}
	n, err := strconv.ParseUint(tag, 10, 8)
	if err != nil || n < 2 || n > state.MaxVersion {
		panic("codec: the since tag of " + f.Name + " is not between 2 and state.MaxVersion")
	}
	return byte(n)
}

// versionOf returns the lowest cluster version that can encode all nonzero fields of v.
func versionOf(v reflect.Value) byte {
	version, s := byte(1), schemaOf(v.Type())
	if s.newest == 1 || unused(v) {
		return version
	}
	switch v.Kind() {
	case reflect.Pointer:
		return versionOf(v.Elem())
	case reflect.Struct:
		for i, since := range s.since {
			if f := v.Field(i); since != never && !unused(f) {
				version = max(version, since, versionOf(f))
			}
		}
	case reflect.Map:
		for items := v.MapRange(); items.Next(); {
			version = max(version, versionOf(items.Value()))
		}
	default:
		if results, ok := reflect.TypeAssert[[]state.OpResult](v); ok {
			return resultsVersion(results)
		}
		for i := range v.Len() {
			version = max(version, versionOf(v.Index(i)))
		}
	}
	return version
}

// opsVersion and resultsVersion are faster equivalents of versionOf that avoid reflection, because
// every commit has long lists of operations and results.
func opsVersion(ops []state.Op) byte {
	version := byte(1)
	for i := range ops {
		switch op := &ops[i]; {
		case op.Kind == state.OpTakeOver:
			return state.GrantVersion
		case op.Kind >= state.OpPack || op.Keys != 0:
			version = state.ParcelVersion
		case op.Kind == state.OpAlloc || op.Kind == state.OpAdvanceExact:
			version = max(version, state.RoundVersion)
		case op.Issued || op.IfAbsent:
			version = max(version, 2)
		}
	}
	return version
}

func resultsVersion(results []state.OpResult) byte {
	version := byte(1)
	for i := range results {
		switch res := &results[i]; {
		case res.Packed != "" || res.Backlog != 0:
			return state.ParcelVersion
		case res.Replayed:
			version = state.RoundVersion
		case res.Existed:
			version = max(version, 2)
		}
	}
	return version
}

// unused reports whether a value is zero. It treats nil and empty alike, because equal
// states must have equal encodings.
func unused(v reflect.Value) bool {
	if v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
		return v.Len() == 0
	}
	return v.IsZero()
}

func encode(dst []byte, v reflect.Value) []byte {
	version := versionOf(v)
	return putFields(append(dst, version), v, version)
}

func newVersionedReader(what string, b []byte) reader {
	r := newReader(what, b)
	r.version = r.Format(1, state.MaxVersion)
	return r
}
