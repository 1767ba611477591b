package redis

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// These constants limit the size of a command. The redcon library's parser is not used, because it
// has no limits and restarts a partial command on every packet.
const (
	maxArgs = 10_001
	// maxArgBytes exceeds the longest key. A longer argument is rejected as soon as its length is
	// read.
	maxArgBytes    = 1024
	maxInlineBytes = 4096
	// maxCommand is large enough for the largest valid MGET.
	maxCommand = maxArgs * terms.NameBytesMax
)

// protocolErrorf reports malformed input. The server sends it to the client and closes the
// connection.
func protocolErrorf(format string, a ...any) error {
	return errors.New("Protocol error: " + fmt.Sprintf(format, a...))
}

// parser parses commands incrementally. It remembers its position in an incomplete command, so that
// a command that arrives in small pieces is not parsed again from the start.
type parser struct {
	// multi is true while a RESP array is partly parsed. Then left counts its missing arguments, at
	// is the offset at which parsing resumes, and size is the total length of its arguments so far.
	multi          bool
	left, at, size int
	// spans holds the offsets of the parsed arguments within the command.
	spans []span
}

type span struct{ from, to int32 }

const spanBytes = 8

func (p *parser) reset() {
	p.multi = false
	if cap(p.spans) > 64 {
		// Free a large slice, so that one large command does not pin memory for the connection's
		// lifetime.
		p.spans = nil
	}
}

// The next method parses the first command in b and returns its arguments and length. The arguments
// point into b, and a blank line has none. A length of 0 means that the command is incomplete; call
// again with more bytes appended.
func (p *parser) next(b []byte, args [][]byte) (_ [][]byte, n int, err error) {
	args = args[:0]
	if !p.multi {
		line, n, err := line(b)
		if n == 0 || err != nil || len(line) == 0 {
			return args, n, err
		}
		if line[0] != '*' {
			args, err = inline(line, args)
			return args, n, err
		}
		count, ok := length(line[1:])
		if !ok || count > maxArgs {
			return args, 0, protocolErrorf("invalid multibulk length: a command and at most %d arguments are accepted", maxArgs-1)
		}
		p.multi, p.left, p.at, p.size, p.spans = true, count, n, 0, p.spans[:0]
	}
	for p.left > 0 {
		from, n, err := p.bulk(b)
		if err != nil || n < 0 {
			return args, 0, err
		}
		p.spans = append(p.spans, span{int32(from), int32(from + n)})
		p.at = from + n + len("\r\n")
		p.size += n
		p.left--
	}
	for _, s := range p.spans {
		args = append(args, b[s.from:s.to:s.to])
	}
	p.reset()
	return args, p.at, nil
}

// bulk returns the offset and length of the next argument. n is negative if the argument is
// incomplete.
func (p *parser) bulk(b []byte) (from, n int, err error) {
	line, header, err := line(b[p.at:])
	if err != nil || header == 0 {
		return 0, -1, err
	}
	if len(line) == 0 || line[0] != '$' {
		return 0, -1, protocolErrorf("expected '$'")
	}
	n, ok := length(line[1:])
	if !ok || n > maxArgBytes {
		return 0, -1, protocolErrorf("invalid bulk length: at most %d bytes are accepted", maxArgBytes)
	}
	if p.size+n > maxCommand {
		return 0, -1, protocolErrorf("command of more than %d bytes", maxCommand)
	}
	from = p.at + header
	if len(b) < from+n+len("\r\n") {
		return 0, -1, nil
	}
	if b[from+n] != '\r' || b[from+n+1] != '\n' {
		return 0, -1, protocolErrorf("unterminated bulk string")
	}
	return from, n, nil
}

// inline splits an inline command, such as one typed into telnet, at spaces.
func inline(line []byte, args [][]byte) ([][]byte, error) {
	if bytes.ContainsFunc(line, func(r rune) bool { return r < ' ' || r == 0x7f || r == '"' || r == '\'' }) {
		return args, protocolErrorf("inline commands may contain only plain words")
	}
	for word := range bytes.SplitSeq(line, []byte{' '}) {
		if len(word) > 0 {
			args = append(args, word)
		}
	}
	return args, nil
}

// line returns the first line of b without its CR LF or LF. n is the length including the
// terminator, or 0 if the line is incomplete.
func line(b []byte) (line []byte, n int, err error) {
	// Most lines are short headers such as "$16", so check for those before searching.
	if len(b) > 4 && b[0] > '\r' && b[1] > '\r' {
		switch {
		case string(b[2:4]) == "\r\n":
			return b[:2], 4, nil
		case b[2] > '\r' && string(b[3:5]) == "\r\n":
			return b[:3], 5, nil
		}
	}
	i := bytes.IndexByte(b[:min(len(b), maxInlineBytes)], '\n')
	if i < 0 {
		if len(b) >= maxInlineBytes {
			return nil, 0, protocolErrorf("too big inline request")
		}
		return nil, 0, nil
	}
	n = i + 1
	if i > 0 && b[i-1] == '\r' {
		i--
	}
	return b[:i], n, nil
}

func length(b []byte) (int, bool) {
	if len(b) == 0 || len(b) > 9 {
		return 0, false
	}
	n := 0
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + int(c-'0')
	}
	return n, true
}
