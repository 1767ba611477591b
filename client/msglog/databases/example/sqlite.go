// The driver has 400,000 generated lines, so scripts/lint leaves it out.

//go:build !lint

package main

import _ "modernc.org/sqlite"
