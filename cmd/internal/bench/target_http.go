package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"uuid"
)

const (
	defaultHTTP = "127.0.0.1:7180"
	// httpReadKeys limits the keys per read, so that the URL fits the server's header limit.
	httpReadKeys = 100
)

// httpTarget calls the JSON API, with one HTTP/1.1 connection per caller.
type httpTarget struct {
	cfg    *config
	ks     *keyset
	base   string
	client *http.Client
}

type httpAllocRequest struct {
	Space     string    `json:"space"`
	Key       string    `json:"key,omitempty"`
	Keys      []string  `json:"keys,omitempty"`
	RequestID uuid.UUID `json:"request_id,omitzero"`
}

// httpResult is a JSON reply. A reply for several keys lists them in the Results field.
type httpResult struct {
	First, Current uint64
	Discontinuity  bool
	Error          *httpProblem
	Results        []httpResult
}

type httpProblem struct{ Detail string }

func (p *httpProblem) Error() string { return p.Detail }

func openHTTP(ctx context.Context, c *config) (target, error) {
	h := &httpTarget{cfg: c, ks: newKeyset(c), base: "http://" + c.servers[0], client: &http.Client{
		Timeout:   c.timeout,
		Transport: &http.Transport{TLSClientConfig: c.tls, MaxIdleConnsPerHost: max(c.callers, setupWorkers)},
	}}
	if c.tls != nil {
		h.base = "https://" + c.servers[0]
	}
	if err := h.current(ctx, []int{c.keys - 1}, make([]uint64, 1)); err != nil {
		h.client.CloseIdleConnections()
		return nil, fmt.Errorf("the HTTP API at %s: %w: check --server, --space and the login", c.servers[0], err)
	}
	return h, nil
}

func (h *httpTarget) keys() *keyset  { return h.ks }
func (h *httpTarget) caller() caller { return h }
func (h *httpTarget) bulk() caller   { return h }

func (h *httpTarget) close() error {
	h.client.CloseIdleConnections()
	return nil
}

func (h *httpTarget) call(ctx context.Context, method, path string, body []byte, n int) ([]httpResult, error) {
	req, err := http.NewRequestWithContext(ctx, method, h.base+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if h.cfg.token != "" {
		req.Header.Set("Authorization", "Bearer "+h.cfg.token)
	}
	resp, err := h.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err != nil {
		return nil, err
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		problem := &httpProblem{Detail: resp.Status}
		_ = json.Unmarshal(body, problem) // keep the HTTP status if the body is not JSON
		return nil, problem
	}
	var reply httpResult
	if err := json.Unmarshal(body, &reply); err != nil {
		return nil, err
	}
	if reply.Results == nil {
		reply.Results = []httpResult{reply}
	}
	if len(reply.Results) != n {
		return nil, errShortReply
	}
	return reply.Results, nil
}

func (h *httpTarget) current(ctx context.Context, keys []int, into []uint64) error {
	for chunk := range slices.Chunk(keys, httpReadKeys) {
		query := url.Values{"space": {h.cfg.space}, "key": h.ks.texts(chunk)}
		results, err := h.call(ctx, http.MethodGet, "/v1/current?"+query.Encode(), nil, len(chunk))
		if err != nil {
			return err
		}
		for i, r := range results {
			if r.Error != nil {
				return r.Error
			}
			into[i] = r.Current
		}
		into = into[len(chunk):]
	}
	return nil
}

func (h *httpTarget) alloc(keys []int, into []number) {
	req := httpAllocRequest{Space: h.cfg.space, Keys: h.ks.texts(keys), RequestID: h.cfg.requestID()}
	if len(keys) == 1 {
		req.Key, req.Keys = req.Keys[0], nil
	}
	body, _ := json.Marshal(req) // marshaling strings cannot fail
	results, err := h.call(context.Background(), http.MethodPost, "/v1/alloc", body, len(keys))
	if err != nil {
		fail(into, err, true)
	}
	for i, r := range results {
		if into[i] = (number{seq: r.First, gap: r.Discontinuity}); r.Error != nil {
			into[i] = number{err: r.Error, unknown: true}
		}
	}
}
