package codec

import (
	"cmp"
	"encoding/binary"
	"reflect"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/pack"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

var (
	seqType     = reflect.TypeFor[terms.Seq]()
	recordsType = reflect.TypeFor[[]state.KeyedRecord]()
	resultsType = reflect.TypeFor[[]state.OpResult]()
)

// putFields appends the encoding of a value. Struct fields are written in order, numbers as
// varints, and strings, slices and maps with a length prefix. Equal values have equal encodings.
func putFields(dst []byte, v reflect.Value, version byte) []byte {
	switch v.Kind() {
	case reflect.Bool:
		return pack.Bool(dst, v.Bool())
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return binary.AppendUvarint(dst, v.Uint())
	case reflect.Int, reflect.Int64:
		return binary.AppendVarint(dst, v.Int())
	case reflect.String:
		return pack.Texts(dst, v.String())
	case reflect.Pointer:
		if v.IsNil() {
			return pack.Bool(dst, false)
		}
		return putFields(pack.Bool(dst, true), v.Elem(), version)
	case reflect.Struct:
		for i, since := range schemaOf(v.Type()).since {
			if since <= version {
				dst = putFields(dst, v.Field(i), version)
			}
		}
		return dst
	case reflect.Array:
		return putItems(dst, v, version)
	case reflect.Slice:
		switch v.Type() {
		case recordsType:
			return putKeyedRecords(dst, v.Interface().([]state.KeyedRecord))
		case resultsType:
			return putResults(dst, v.Interface().([]state.OpResult), version)
		}
		return putItems(pack.Len(dst, v.Len()), v, version)
	case reflect.Map:
		dst = pack.Len(dst, v.Len())
		for _, k := range slices.SortedFunc(slices.Values(v.MapKeys()), compareKeys) {
			dst = putFields(putFields(dst, k, version), v.MapIndex(k), version)
		}
		return dst
	}
	panic("codec: no encoding for " + v.Type().String())
}

func putItems(dst []byte, v reflect.Value, version byte) []byte {
	for i := range v.Len() {
		dst = putFields(dst, v.Index(i), version)
	}
	return dst
}

func compareKeys(a, b reflect.Value) int {
	if a.Kind() == reflect.String {
		return strings.Compare(a.String(), b.String())
	}
	return cmp.Compare(a.Uint(), b.Uint())
}

// fields decodes the output of putFields into v, which must be zero. An empty slice decodes as
// nil, and an empty map as non-nil.
func (r reader) fields(v reflect.Value) {
	switch t := v.Type(); v.Kind() {
	case reflect.Bool:
		v.SetBool(r.Bool("yes or no"))
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		n := r.Uvarint("number")
		if v.OverflowUint(n) {
			r.Fail("%d is out of range for %v", n, t)
		}
		if t == seqType && n > uint64(terms.MaxSeq) && !r.anySeq {
			r.Fail("%d is above the largest number, %d", n, terms.MaxSeq)
		}
		v.SetUint(n)
	case reflect.Int, reflect.Int64:
		v.SetInt(r.Varint("number"))
	case reflect.String:
		v.SetString(r.Text("text"))
	case reflect.Pointer:
		if r.Bool("is there") {
			v.Set(reflect.New(t.Elem()))
			r.fields(v.Elem())
		}
	case reflect.Struct:
		for i, since := range schemaOf(t).since {
			if since <= r.version {
				r.fields(v.Field(i))
			}
		}
	case reflect.Array:
		r.items(v)
	case reflect.Slice:
		switch t {
		case recordsType:
			v.Set(reflect.ValueOf(r.keyedRecords()))
			return
		case resultsType:
			v.Set(reflect.ValueOf(r.results()))
			return
		}
		if n := r.Count("list", leastBytes(t.Elem())); n > 0 {
			v.Set(reflect.MakeSlice(t, n, n))
			r.items(v)
		}
	case reflect.Map:
		r.entries(v)
	default:
		panic("codec: no encoding for " + t.String())
	}
}

func (r reader) items(v reflect.Value) {
	for i := 0; i < v.Len() && !r.Bad(); i++ {
		r.fields(v.Index(i))
	}
}

// entries decodes a map, whose keys must be in ascending order.
func (r reader) entries(v reflect.Value) {
	t := v.Type()
	v.Set(reflect.MakeMap(t))
	var last reflect.Value
	for range r.Count("map", leastBytes(t.Key())+leastBytes(t.Elem())) {
		key, value := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
		r.fields(key)
		r.fields(value)
		if last.IsValid() && compareKeys(last, key) >= 0 {
			r.Fail("keys are out of order")
		}
		if value.Kind() == reflect.Pointer && value.IsNil() {
			r.Fail("a key without a value")
		}
		if r.Bad() {
			return
		}
		v.SetMapIndex(key, value)
		last = key
	}
}

// leastBytes returns the minimum encoded size of a type, which is used to reject impossible element
// counts.
func leastBytes(t reflect.Type) (n int) {
	switch t.Kind() {
	case reflect.Struct:
		for i, since := range schemaOf(t).since {
			if since == 1 {
				n += leastBytes(t.Field(i).Type)
			}
		}
		return n
	case reflect.Array:
		return t.Len() * leastBytes(t.Elem())
	}
	return 1
}

type reader struct {
	*pack.Reader
	version byte
	// anySeq accepts fields above terms.MaxSeq.
	anySeq bool
}

func newReader(what string, b []byte) reader { return reader{Reader: pack.NewReader(what, b)} }

func (r reader) seq(field string) terms.Seq {
	return terms.Seq(r.Limited(field, uint64(terms.MaxSeq)))
}
func (r reader) epoch() terms.Epoch { return terms.Epoch(r.Uvarint("epoch")) }

// putKey appends a key. A hashed key is written as 16 bytes, and a plain uid as a varint.
func putKey(dst []byte, k terms.Key) []byte {
	dst = pack.Uvarint(dst, k.Space)
	if k.Lo != 0 {
		dst = binary.BigEndian.AppendUint64(dst, k.Hi)
		return binary.BigEndian.AppendUint64(dst, k.Lo)
	}
	return pack.Uvarint(dst, k.Hi)
}

func (r reader) key(fingerprint bool) terms.Key {
	k := terms.Key{Space: r.SpaceID()}
	if fingerprint {
		k.Hi, k.Lo = r.Fixed64("key"), r.Fixed64("key")
	} else {
		k.Hi = r.Uvarint("key")
	}
	return k
}

// EncodePublished appends the encoding of the directory's published map to dst.
func EncodePublished(dst []byte, p *sets.Published) []byte {
	return encode(dst, reflect.ValueOf(p).Elem())
}

// DecodePublished decodes and validates the output of EncodePublished. Its error is a *pack.Error.
func DecodePublished(b []byte) (p sets.Published, err error) {
	if err = decode("set map", b, &p); err != nil {
		return p, err
	}
	if err := p.Validate(); err != nil {
		return sets.Published{}, &pack.Error{What: "set map", Offset: len(b), Problem: err.Error()}
	}
	return p, nil
}

func decode[T any](what string, b []byte, v *T) error {
	r := newVersionedReader(what, b)
	r.fields(reflect.ValueOf(v).Elem())
	err := r.End()
	if err != nil {
		*v = *new(T)
	}
	return err
}
