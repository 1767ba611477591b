// Package rediskey maps Redis keys, hash fields and database numbers to counters.
//
// The Redis port, import, export and cutover all use this mapping. It must never change, because an
// existing key would then map to a new counter and restart at 1.
package rediskey

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// MaxBytes is the maximum length of a key or a hash field.
const MaxBytes = 1 << 10

const (
	// A Redis key that is not a valid counter name gets the name PREFIX#DIGEST. PREFIX is the start
	// of the key, so that access rules for key prefixes still apply.
	prefixBytes = 100
	digestBytes = 16
)

// IsName reports whether a Redis key is a valid name, and is therefore used unchanged as its
// counter's name.
func IsName(key []byte) bool {
	return len(key) > 0 && len(key) <= terms.NameBytesMax && utf8.Valid(key)
}

// Name returns the name of a string key's counter.
func Name(key []byte) []byte {
	if IsName(key) {
		return key
	}
	return derive(key, append([]byte{'s'}, key...))
}

// FieldName returns the name of a hash field's counter.
func FieldName(key, field []byte) []byte {
	return derive(key, slices.Concat(binary.AppendUvarint([]byte{'h'}, uint64(len(key))), key, field))
}

func derive(key, identity []byte) []byte {
	prefix := key[:min(len(key), prefixBytes)]
	for !utf8.Valid(prefix) {
		prefix = prefix[:len(prefix)-1]
	}
	digest := sha256.Sum256(identity)
	return base64.RawURLEncoding.AppendEncode(append(slices.Clip(prefix), '#'), digest[:digestBytes])
}

// Counter identifies the counter that a Redis key or hash field maps to.
type Counter struct {
	Space *terms.Space
	Key   terms.Key
	// Text is the name, or the uid in decimal. It may share memory with the Redis key.
	Text []byte
}

// Key returns the counter for a Redis string key. A decimal number is treated as a uid if it is at
// most the key space's MaxUID, and any other key as a name. MaxUID never changes, so the mapping is
// stable.
func (db Database) Key(key []byte) (Counter, error) {
	if uid, ok := Decimal(key); ok && db.UIDs != nil && uid <= db.UIDs.MaxUID {
		k, err := db.UIDs.UID(uid)
		return Counter{db.UIDs, k, key}, err
	}
	if err := db.checkName("key", key); err != nil {
		return Counter{}, err
	}
	if k, err := db.Names.NameKeyOf(key); err == nil { // fast path, which validates a plain name only once
		return Counter{db.Names, k, key}, nil
	}
	return db.named(Name(key))
}

// Field resolves a hash field.
func (db Database) Field(key, field []byte) (Counter, error) {
	if db.Names == nil {
		return Counter{}, fmt.Errorf("%w: hashes need a database with a space of names", terms.ErrBadKey)
	}
	if err := cmp.Or(db.checkName("key", key), db.checkName("field", field)); err != nil {
		return Counter{}, err
	}
	return db.named(FieldName(key, field))
}

func (db Database) checkName(what string, text []byte) error {
	switch {
	case len(text) > MaxBytes:
		return fmt.Errorf("%w: %s of %d bytes, at most %d are allowed", terms.ErrBadKey, what, len(text), MaxBytes)
	case db.Names == nil:
		return fmt.Errorf("%w: uid %+.64q is not an integer in [0, %d]", terms.ErrBadKey, string(text), db.UIDs.MaxUID)
	}
	return nil
}

func (db Database) named(name []byte) (Counter, error) {
	k, err := db.Names.NameKeyOf(name)
	return Counter{db.Names, k, name}, err
}

// Decimal parses a number below 2^64 without a sign or leading zeros.
func Decimal(b []byte) (n uint64, ok bool) {
	const longest = "18446744073709551615"
	if len(b) == 0 || len(b) > len(longest) || len(b) == len(longest) && string(b) > longest || b[0] == '0' && len(b) > 1 {
		return 0, false
	}
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + uint64(c-'0')
	}
	return n, true
}
