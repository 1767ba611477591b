package httpapi

import (
	"net/http"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// keyList is the part of a request body that names keys.
type keyList struct {
	Space string   `json:"space"`
	Key   string   `json:"key"`
	Keys  []string `json:"keys"`
	// Partial makes an invalid or forbidden key fail alone.
	Partial bool `json:"partial"`
}

// batch is a keyList for an operation that has one response.
type batch struct {
	keyList
	TimeoutMs uint32 `json:"timeout_ms"`
}

// keySet holds the keys of a request, and relates them to the pipeline's items.
type keySet struct {
	space string
	keys  []string
	// single is true if the response is one key's result, and not a list.
	single, partial bool
	// refused holds the reason why each key has no item, and is nil unless the request is partial.
	refused []error
	// positions holds the index in keys of each item.
	positions []int
}

type failedKey struct {
	Key   string   `json:"key"`
	Error *problem `json:"error"`
}

func failedKeyOf(key string, err error) failedKey {
	return failedKey{shorten(key, 2*terms.NameBytesMax), problemOf(err)}
}

// results is the response to a request for several keys. The results are in request order, and
// the Failed field counts the errors among them.
type results[T any] struct {
	Results []T `json:"results"`
	Failed  int `json:"failed"`
}

// readKeys reads the keys from the query string (GET) or the JSON body (POST). It decodes the JSON
// into body, so list must point to a field of body.
func (a *API) readKeys(x *exchange, body any, list *keyList) error {
	if x.r.Method != http.MethodPost {
		return x.readQueryKeys()
	}
	if err := a.readList(x, body); err != nil {
		return err
	}
	if (list.Key != "") == (len(list.Keys) > 0) {
		return badRequest("want either key or keys")
	}
	x.keySet = keySet{space: list.Space, keys: list.Keys, partial: list.Partial}
	if list.Key != "" {
		x.keySet = keySet{space: list.Space, keys: []string{list.Key}, single: true}
	}
	return nil
}

// readBatch is like readKeys, and also applies the caller's timeout.
func (a *API) readBatch(x *exchange, body any, b *batch) error {
	if err := a.readKeys(x, body, &b.keyList); err != nil {
		return err
	}
	if b.TimeoutMs > 0 {
		x.SetTimeout(b.TimeoutMs)
	}
	return nil
}

func (x *exchange) readQueryKeys() error {
	keys := x.query["key"]
	if len(keys) == 0 {
		return badRequest("no key: want ?key=KEY")
	}
	x.keySet = keySet{space: x.query.Get("space"), keys: keys, single: len(keys) == 1}
	return nil
}

func noArguments(int, *dispatch.Item) error { return nil }

// setKeys makes the pipeline's items. The callback sets the arguments of the item for x.keys[i].
func (x *exchange) setKeys(arguments func(i int, it *dispatch.Item) error) (err error) {
	x.positions = make([]int, 0, len(x.keys))
	if x.partial {
		x.refused, err = x.SetValidKeys(x.space, x.keys, arguments)
		for i, why := range x.refused {
			if why == nil {
				x.positions = append(x.positions, i)
			}
		}
		return err
	}
	if err := x.SetKeys(x.space, x.keys); err != nil {
		return err
	}
	for i := range x.Items {
		if err := arguments(i, &x.Items[i]); err != nil {
			return err
		}
		x.positions = append(x.positions, i)
	}
	return nil
}

// run executes the request. For a single-key request it returns that key's result or error, and
// otherwise the list of all results.
func (x *exchange) run[T any](result func(key string, it *dispatch.Item) T) (any, error) {
	if len(x.Items) > 0 {
		if err := x.Run(); err != nil {
			return nil, err
		}
	}
	return x.results(func(i, item int) T { return result(x.keys[i], &x.Items[item]) })
}

// results builds the response. The callback gets a successful key's index in x.keys and in x.Items.
func (x *exchange) results[T any](result func(i, item int) T) (any, error) {
	if x.single {
		x.hasResult = true
		return result(0, 0), x.Err()
	}
	if len(x.Items) == len(x.keys) && x.Err() == nil { // A list of one type takes half the time to encode.
		all := results[T]{Results: make([]T, len(x.keys))}
		for i := range all.Results {
			all.Results[i], x.hasResult = result(i, i), true
		}
		return all, nil
	}
	all := results[any]{Results: make([]any, len(x.keys))}
	for item, i := range x.positions {
		if err := x.Items[item].Err; err != nil {
			all.Results[i] = failedKeyOf(x.keys[i], err)
			all.Failed++
		} else {
			all.Results[i], x.hasResult = result(i, item), true
		}
	}
	for i, err := range x.refused {
		if err != nil {
			all.Results[i] = failedKeyOf(x.keys[i], err)
			all.Failed++
			x.Record(err)
		}
	}
	return all, nil
}
