// The driver has 400,000 generated lines, so scripts/lint leaves it out.

//go:build !lint

package databases

import _ "modernc.org/sqlite"
