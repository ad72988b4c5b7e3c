package main

import (
	"math"
	"regexp"
	"strconv"
	"strings"
)

var sizeSyntax = regexp.MustCompile(`^(\d+) ?(?:B|([KMGT])iB)?$`)

// parseSize returns 0 for what is not a size.
func parseSize(text string) uint64 {
	m := sizeSyntax.FindStringSubmatch(text)
	if m == nil {
		return 0
	}
	n, err := strconv.ParseUint(m[1], 10, 64)
	shift := 10 * strings.Index(" KMGT", m[2]) // no unit is found at 0
	if err != nil || n > math.MaxUint64>>shift {
		return 0
	}
	return n << shift
}
