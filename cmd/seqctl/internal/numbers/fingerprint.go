package numbers

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/counters"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// fingerprintText identifies a counter whose name is unknown, as HEX@SPACE. A fingerprint depends on the
// name of its space, so it is valid only there.
func fingerprintText(space string, key terms.Key) string {
	return fmt.Sprintf("%x@%s", key.Hash(), space)
}

// targetSpace returns the named space if keys map to it, and otherwise nil.
func (m *keyMap) targetSpace(name string) *terms.Space {
	for _, space := range []*terms.Space{m.target.UIDs, m.target.Names} {
		if space != nil && space.Name == name {
			return space
		}
	}
	return nil
}

// fingerprintKey is like key, for the text of a fingerprint. The client's form has only the space.
func (m *keyMap) fingerprintKey(text string) (client.Key, terms.Key, error) {
	hash, name, err := counters.ParseFingerprint(text)
	if err != nil {
		return client.Key{}, terms.Key{}, err
	}
	space := m.targetSpace(name)
	if space == nil || space.Kind != terms.KindName {
		return client.Key{}, terms.Key{}, fmt.Errorf("the fingerprint is valid only in a space of names called %.64q: pass that as --space", name)
	}
	return client.Name(name, ""), space.KeyOfHash(hash), nil
}

// checkNotFingerprint rejects a key that looks like a fingerprint. As a name, it would be another counter, and
// the right one would restart at 1. A key such as HASH@example.com is a name, unless that is a space.
func (im *importing) checkNotFingerprint(row counters.Row) error {
	space := row.LikeFingerprintOf
	isKnown := func(s terms.Space) bool { return strings.EqualFold(s.Name, space) }
	if space == "" || strings.Contains(space, ".") && !slices.ContainsFunc(im.known, isKnown) {
		return nil
	}
	problem := fmt.Sprintf("key %s looks like a fingerprint from seqctl export", rowName(row))
	const remedy = `give its column the header "fingerprint"`
	// Exports up to 0.7.0 did not quote names such as MD5@groups.
	isExportedName := im.table.IsExport() && !slices.ContainsFunc(im.known, isKnown)
	if !im.file.TakesKeysLiterally() && !isExportedName {
		return fmt.Errorf("%s: %s, or if it is a name, pass %s", problem, remedy, im.table.LiteralFlag())
	}
	if !im.warnedOfFingerprint {
		im.warnedOfFingerprint = true
		warn(im.App, "line %d: %s, but this import makes it a name, which is another counter: if it is a fingerprint, %s", row.Line, problem, remedy)
	}
	return nil
}

// hashOf returns the counter's client.Target.Hash.
func hashOf(c *counters.SpooledRow) (hash [16]byte) {
	if c.IsFingerprint {
		_, _ = hex.Decode(hash[:], []byte(c.Key[:hex.EncodedLen(len(hash))])) // It was validated before it was spooled.
	}
	return hash
}
