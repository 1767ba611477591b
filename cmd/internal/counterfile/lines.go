package counterfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/htmlindex"
)

// MaxRowBytes limits a line, and a row that spans several lines.
const MaxRowBytes = 1 << 20

const (
	binaryEncoding = "binary"
	byteOrderMark  = "\ufeff"
)

// decode converts the input to UTF-8 and returns the name of its encoding. A byte-order mark
// overrides the requested encoding.
func decode(in io.Reader, name string) (io.Reader, string, error) {
	b := bufio.NewReader(in)
	peeked, err := b.Peek(4)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, "", err
	}
	switch head := string(peeked); {
	case name == binaryEncoding:
		return b, name, nil
	case head == "PK\x03\x04", head == "\xd0\xcf\x11\xe0", strings.HasPrefix(head, "\x1f\x8b"):
		return nil, "", errors.New("this is a workbook or an archive: save it as CSV, or unpack it")
	case head == "\xff\xfe\x00\x00", head == "\x00\x00\xfe\xff":
		return nil, "", errors.New("UTF-32 is not supported: save the file as UTF-8")
	case strings.HasPrefix(head, "\xff\xfe"), name == "" && len(head) == 4 && head[1] == 0 && head[3] == 0:
		name = "utf-16le"
	case strings.HasPrefix(head, "\xfe\xff"), name == "" && len(head) == 4 && head[0] == 0 && head[2] == 0:
		name = "utf-16be"
	case strings.HasPrefix(head, byteOrderMark), name == "":
		return b, "utf-8", nil
	}
	enc, err := htmlindex.Get(name)
	if err != nil {
		return nil, "", err
	}
	return enc.NewDecoder().Reader(b), name, nil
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
	// beganWithMark is true if the first line starts with a byte-order mark.
	beganWithMark bool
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
		first := l.pending[0]
		l.pending = l.pending[1:]
		return first, true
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
		l.err = fmt.Errorf("line %d is not valid UTF-8: pass --encoding, such as gbk, windows-1252, or binary for raw bytes", l.count)
		return line{}, false
	}
	if l.count == 1 {
		l.beganWithMark = bytes.HasPrefix(l.scanner.Bytes(), []byte(byteOrderMark))
	}
	return line{l.count, l.scanner.Text()}, true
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
