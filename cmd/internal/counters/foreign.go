package counters

import (
	"fmt"
	"regexp"
)

// foreignFormats lists unsupported file formats, which are recognized by their first line. Parsing
// them as tables would yield wrong keys or obscure errors.
var foreignFormats = []struct {
	firstLine    *regexp.Regexp
	name, remedy string
}{
	{regexp.MustCompile(`^\s*(\[?\s*\{\s*"[^"]*"\s*:.*\}[,\]]?|\[|\{)\s*$`), "JSON", "convert it to CSV"},
	{regexp.MustCompile(`^(-\[ RECORD \d+ \]|\*+ \d+\. row \*+)`), "one field per line", `export it without psql -x or mysql \G`},
	{regexp.MustCompile(`^\x00?[^\x00]\x00[^\x00]\x00`), "UTF-16 without a byte-order mark", "pass --encoding utf-16le or utf-16be"},
	{regexp.MustCompile(`^[┌╭]─`), "a drawn table", "export it as CSV"},
}

func refuseForeignFormat(first line) error {
	for _, f := range foreignFormats {
		if f.firstLine.MatchString(first.text) {
			return fmt.Errorf("line %d: the input is %s, not delimited rows: %s", first.number, f.name, f.remedy)
		}
	}
	return nil
}
