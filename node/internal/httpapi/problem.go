package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/node/internal/httpd"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// problem is the body of every failure (RFC 9457).
type problem struct {
	Title  string `json:"title"`
	Status int    `json:"status"`
	// Kind is machine-readable. Detail and Remedy are human-readable.
	Kind   string `json:"kind"`
	Detail string `json:"detail"`
	Remedy string `json:"remedy"`
	// MayHaveAllocated is true if the request may have consumed numbers that this response does not
	// contain.
	MayHaveAllocated bool `json:"may_have_allocated"`
	// Overloaded asks the caller to send less. SetDown names the key's Set if that is down. In neither case
	// would another node do better.
	Overloaded bool   `json:"overloaded,omitempty"`
	SetDown    string `json:"set_down,omitempty"`
}

func (p *problem) Error() string { return p.Detail + ": " + p.Remedy }

// SeqCode returns the problem's result code, for the request pipeline to record.
func (p *problem) SeqCode() seqpb.Code {
	return seqpb.Code(seqpb.Code_value["CODE_"+strings.ToUpper(p.Kind)])
}

func writeProblem(w http.ResponseWriter, err error) {
	p := problemOf(err)
	w.Header().Set("Content-Type", "application/problem+json")
	if p.Status == http.StatusTooManyRequests {
		w.Header().Set("Retry-After", "1")
	}
	w.WriteHeader(p.Status)
	_ = json.NewEncoder(w).Encode(p) // an error can only mean that the client has disconnected
}

func badRequest(format string, args ...any) *problem {
	return &problem{
		Status: http.StatusBadRequest, Kind: kindText(client.KindInvalidArgument),
		Detail: fmt.Sprintf(format, args...), Remedy: "see /openapi.json",
	}
}

// notAllocated converts an error to a response which states that no numbers were allocated.
func notAllocated(err error) *problem {
	p := *problemOf(err)
	p.MayHaveAllocated = false
	return &p
}

func problemOf(err error) *problem {
	var p *problem
	if !errors.As(err, &p) {
		kind := client.Kind(status.CodeOf(err))
		p = &problem{Detail: status.FailureOf(err).Message}
		if e, ok := errors.AsType[*client.Error](err); ok {
			p.Detail = e.Detail()
		}
		p.Kind, p.Remedy, p.Status = kindText(kind), kind.Remedy(), httpStatus(kind)
		if _, denied := errors.AsType[*access.DeniedError](err); denied {
			p.Status = httpd.StatusOf(err)
		}
		p.MayHaveAllocated = kind == client.KindUnknownResult
		p.Overloaded = status.IsOverloaded(err) || errors.Is(err, admission.ErrOverloaded)
		if down, ok := errors.AsType[*status.SetDownError](err); ok {
			p.SetDown = down.Set
		}
	}
	p.Title, p.Detail = http.StatusText(p.Status), shorten(p.Detail, detailMax)
	return p
}

// detailMax keeps an error from echoing large input.
const detailMax = 1000

// shorten cuts the middle out of text that has more than limit bytes.
func shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit/2]+"…"+text[len(text)-limit/2:], "")
}

// kindText returns the JSON name of an error kind, such as not_ready.
func kindText(k client.Kind) string {
	return strings.ToLower(strings.TrimPrefix(seqpb.Code(k).String(), "CODE_"))
}

func httpStatus(k client.Kind) int {
	switch k {
	case client.KindInvalidArgument:
		return http.StatusBadRequest
	case client.KindUnauthorized:
		return http.StatusForbidden
	case client.KindExhausted, client.KindRequestIDExpired:
		return http.StatusConflict
	case client.KindBusy:
		return http.StatusTooManyRequests
	case client.KindUnknownResult:
		return http.StatusGatewayTimeout
	}
	return http.StatusServiceUnavailable
}

// refusal converts the leader's rejection of an admin call to an HTTP error, or to nil if there is
// none.
func refusal(r *seqpb.Refusal) error {
	p := &problem{Detail: r.GetMessage(), Remedy: "see /v1/status for valid names"}
	kind := client.KindInvalidArgument
	switch r.GetCode() {
	case seqpb.RefusalCode_REFUSAL_NONE:
		return nil
	case seqpb.RefusalCode_REFUSAL_BUSY:
		kind, p.Remedy = client.KindBusy, "try again later"
	case seqpb.RefusalCode_REFUSAL_NOT_LEADER, seqpb.RefusalCode_REFUSAL_NOT_READY:
		kind, p.Remedy = client.KindNotReady, "try again; if this persists, check that a majority of the stores is running"
	}
	p.Kind, p.Status = kindText(kind), httpStatus(kind)
	return p
}
