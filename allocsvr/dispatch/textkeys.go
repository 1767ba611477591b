package dispatch

import (
	"fmt"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// SetKeys sets the keys from text: decimal uids or names, depending on the space. It may block.
func (r *Request) SetKeys(space string, keys []string) error {
	sp, err := r.prepare(space, len(keys))
	if err != nil {
		return err
	}
	for i, text := range keys {
		key, err := parseKey(sp, text)
		if err != nil {
			return badKey(i, len(keys), err)
		}
		add(r, sp, key, text)
	}
	return nil
}

// SetValidKeys is like SetKeys, but leaves out each key for which Admit would refuse the whole
// request, and returns the reasons by position. The callback sets the arguments of the item for
// keys[i]. The quota is still charged for the request as a whole.
func (r *Request) SetValidKeys(space string, keys []string, arguments func(i int, it *Item) error) (refused []error, err error) {
	sp, err := r.prepare(space, len(keys))
	if err != nil {
		return nil, err
	}
	refused = make([]error, len(keys))
	for i, text := range keys {
		key, err := parseKey(sp, text)
		if err != nil {
			refused[i] = invalid("%v", err)
			continue
		}
		n := len(r.Items)
		if refused[i] = arguments(i, add(r, sp, key, text)); refused[i] == nil {
			refused[i] = r.screen(r.Items[n:])
		}
		if refused[i] != nil {
			clear(r.Items[n:])
			r.Items = r.Items[:n]
		}
	}
	return refused, nil
}

// screen makes those checks of Admit that depend on the keys and have no side effect.
func (r *Request) screen(items []Item) error {
	if _, err := r.op.check(&r.p.cfg, items); err != nil {
		return err
	}
	if err := r.authorize(items); err != nil {
		return err
	}
	_, err := r.cutoverPolicy(items)
	return err
}

func parseKey(sp *terms.Space, text string) (terms.Key, error) {
	key, err := sp.Parse(text)
	switch {
	case err == nil || sp.Kind == terms.KindName:
		return key, err
	case len(text) > terms.NameBytesMax:
		err = fmt.Errorf("%w: uid of %d bytes is not an integer in [0, %d]", terms.ErrBadKey, len(text), sp.MaxUID)
	}
	return key, fmt.Errorf("%w: space %q has numeric keys, so names need another space", err, sp.Name)
}
