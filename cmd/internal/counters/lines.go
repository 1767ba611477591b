package counters

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// MaxRowBytes limits a line, and a row that spans several lines.
const MaxRowBytes = 1 << 20

const (
	binaryEncoding = "binary"
	byteOrderMark  = "\ufeff"
)

// decode converts the input to UTF-8. A byte-order mark overrides the requested encoding.
func decode(in io.Reader, name string) (io.Reader, error) {
	// UTF-8 passes unchanged, because its decoder would replace the invalid bytes that lines must report.
	var decoder transform.Transformer = transform.Nop
	switch name {
	case binaryEncoding:
		return in, nil
	case "":
	default:
		enc, err := htmlindex.Get(name)
		if err != nil {
			return nil, err
		}
		decoder = enc.NewDecoder()
	}
	return transform.NewReader(in, unicode.BOMOverride(decoder)), nil
}

// line is a physical line, including its line ending.
type line struct {
	number int
	text   string
}

// lines is a line reader with lookahead. It returns buffered lines before it reads from the
// scanner, which may be nil.
type lines struct {
	pending []line
	scanner *bufio.Scanner
	binary  bool
	count   int
	err     error
	// latest is the line that next has returned last.
	latest line
}

const bufferBytes = 64 << 10

func newLines(in io.Reader, binary bool, split bufio.SplitFunc) *lines {
	s := bufio.NewScanner(in)
	s.Buffer(make([]byte, bufferBytes), MaxRowBytes)
	s.Split(split)
	return &lines{scanner: s, binary: binary}
}

// splitAtLineFeed keeps a lone carriage return within its line, because mysql --batch does not escape that
// character. In input without line feeds, carriage returns still end the lines.
func splitAtLineFeed(data []byte, atEOF bool) (int, []byte, error) {
	if end := bytes.IndexByte(data, '\n') + 1; end > 0 {
		return end, data[:end], nil
	}
	if !atEOF && len(data) < bufferBytes/2 {
		return 0, nil, nil
	}
	return splitLine(data, atEOF)
}

func splitLine(data []byte, atEOF bool) (int, []byte, error) {
	end := bytes.IndexAny(data, "\r\n") + 1
	switch {
	case len(data) == 0, !atEOF && (end == 0 || end == len(data) && data[end-1] == '\r'):
		return 0, nil, nil
	case end == 0:
		end = len(data)
	case bytes.HasPrefix(data[end-1:], []byte("\r\n")):
		end++
	}
	return end, data[:end], nil
}

func (l *lines) next() (line, bool) {
	if len(l.pending) > 0 {
		l.latest, l.pending = l.pending[0], l.pending[1:]
		return l.latest, true
	}
	if l.scanner == nil || l.err != nil {
		return line{}, false
	}
	l.count++
	if !l.scanner.Scan() {
		if l.err = l.scanner.Err(); errors.Is(l.err, bufio.ErrTooLong) {
			l.err = fmt.Errorf("line %d is longer than the limit of %d MiB", l.count, MaxRowBytes>>20)
		}
		return line{}, false
	}
	if !l.binary && !utf8.Valid(l.scanner.Bytes()) {
		l.err = fmt.Errorf("line %d is not valid UTF-8: pass --encoding, such as gbk, windows-1252, or binary for raw bytes; "+
			"save a workbook as CSV, and unpack an archive", l.count)
		return line{}, false
	}
	l.latest = line{l.count, l.scanner.Text()}
	return l.latest, true
}

func (l *lines) peek() []line {
	const maxLines = 200
	var head []line
	for size, filled := 0, 0; filled < maxLines && size < MaxRowBytes; {
		ln, ok := l.next()
		if !ok {
			break
		}
		head, size = append(head, ln), size+len(ln.text)
		if strings.TrimSpace(ln.text) != "" {
			filled++
		}
	}
	l.pending = head
	return head
}
