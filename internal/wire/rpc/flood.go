package rpc

import (
	"encoding/binary"
	"fmt"
	"time"
)

// HTTP/2 lets a peer cause unbounded work, through endless header blocks, requests that are reset
// immediately, and control frames. Kitex does not limit these, so the server inspects the frame
// headers before Kitex reads them.

const (
	// prefaceRest is the length of the HTTP/2 client preface that remains after protocol detection.
	prefaceRest = 24 - 8
	// headerBlockMax limits the compressed size of a header block across all its frames; Kitex
	// limits the decompressed size. Each frame counts as at least headerFrameMin bytes.
	headerBlockMax = 2 * maxHeaderBytes
	headerFrameMin = 1 << 10
)

// These are the per-connection rate limits for frames that cause work but carry no request.
var (
	// resetsAllowed limits the rate of HTTP/2 stream resets. Each call increases the allowance, so
	// a client whose calls time out may always reset half of them. A reset costs two tokens and a
	// call earns one, so the sizes also let a client cancel a full connection's calls at once.
	resetsAllowed = allowance{first: maxStreamsPerConn + 200, most: 2*maxStreamsPerConn + 200, perSecond: 100}
	// idleAllowed limits HTTP/2 control frames. It is high because busy gRPC clients ping often.
	// SETTINGS frames are expensive to apply, so each counts as settingsCost frames.
	idleAllowed  = allowance{first: 20_000, most: 20_000, perSecond: 10_000}
	settingsCost = 200
)

// allowance holds a token bucket's initial size, capacity and refill rate.
type allowance struct{ first, most, perSecond int }

type tokenBucket struct {
	allowance
	left  int
	since time.Time
}

func (a allowance) begin() tokenBucket {
	return tokenBucket{allowance: a, left: a.first, since: time.Now()}
}

func (p *tokenBucket) earn() { p.left = min(p.left+1, p.most) }

func (p *tokenBucket) spend(n int) bool {
	if p.left < n {
		now := time.Now()
		p.left = int(min(now.Sub(p.since).Seconds()*float64(p.perSecond), float64(p.most)))
		if p.left < n {
			return false
		}
		p.since = now
	}
	p.left -= n
	return true
}

// FloodError reports that a connection was closed for flooding the server. The field Of names what
// the client sent too much of.
type FloodError struct{ Of string }

func (e *FloodError) Error() string {
	return fmt.Sprintf("http/2 connection cut off: a flood of %s", e.Of)
}

const (
	http2HeadBytes = 9

	frameData         = 0
	frameHeaders      = 1
	frameReset        = 3
	frameSettings     = 4
	frameWindowUpdate = 8
	frameContinuation = 9

	flagEndStream  = 1
	flagEndHeaders = 4

	// unendedMax limits the HTTP/2 streams that a client has neither closed nor reset. A
	// well-behaved client closes or resets every stream.
	unendedMax = 8 * maxStreamsPerConn
)

// http2Scan parses the frame headers that a client sends, to detect floods.
type http2Scan struct {
	// head holds the bytes of the next frame header that have arrived so far.
	head []byte
	// skip is the number of bytes before the next frame header.
	skip  int
	block int

	resets, idle tokenBucket
	// unended holds the HTTP/2 streams that the client has left open. Data on any other stream must
	// be rejected, because Kitex would buffer it.
	unended map[uint32]struct{}
	// active is called for each request and message from the client.
	active func()
}

// scan detects floods of HTTP/2 frames. It must see every byte that the client sends, in order.
func (s *http2Scan) scan(b []byte) error {
	for len(b) > 0 {
		if n := min(s.skip, len(b)); n > 0 {
			s.skip -= n
			b = b[n:]
			continue
		}
		n := min(http2HeadBytes-len(s.head), len(b))
		s.head, b = append(s.head, b[:n]...), b[n:]
		if len(s.head) < http2HeadBytes {
			return nil
		}
		length := int(binary.BigEndian.Uint32(s.head) >> 8)
		if err := s.frame(s.head[3], s.head[4], binary.BigEndian.Uint32(s.head[5:]), length); err != nil {
			return err
		}
		s.head, s.skip = s.head[:0], length
	}
	return nil
}

func (s *http2Scan) frame(kind, flags byte, stream uint32, length int) error {
	switch kind {
	case frameHeaders, frameContinuation:
		if kind == frameHeaders {
			s.block = 0
			s.unended[stream] = struct{}{}
			if flags&flagEndStream != 0 {
				delete(s.unended, stream)
			}
			if len(s.unended) > unendedMax {
				return &FloodError{"unfinished requests"}
			}
		}
		if s.block += max(length, headerFrameMin); s.block > headerBlockMax {
			return &FloodError{"header frames"}
		}
		if flags&flagEndHeaders != 0 {
			s.resets.earn()
			s.active()
		}
	case frameReset:
		delete(s.unended, stream)
		if !s.resets.spend(2) {
			return &FloodError{"stream resets"}
		}
	case frameSettings:
		if !s.idle.spend(settingsCost) {
			return &FloodError{"settings"}
		}
	case frameWindowUpdate: // window updates are not rate-limited, because they acknowledge data from the server
	case frameData:
		if _, more := s.unended[stream]; !more {
			return &FloodError{"data after the end of a request"}
		}
		if flags&flagEndStream != 0 {
			delete(s.unended, stream)
		}
		if length > 0 || flags&flagEndStream != 0 {
			s.active()
			return nil
		}
		fallthrough
	default:
		if !s.idle.spend(1) {
			return &FloodError{"control or empty frames"}
		}
	}
	return nil
}
