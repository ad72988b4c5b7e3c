package engine

// Foldable reports whether Fold accepts value as a base or an operand of kind k.
func Foldable(k MergeKind, value []byte) bool {
	if k == MergeNone || k > MergeSumCount || len(value) < HeaderLen || value[0]&0xf0 != headerVersion {
		return false
	}
	n := payloadLen(k)
	return n < 0 || len(value) == HeaderLen+n
}

// FoldInto is Fold of two values that writes the result over dst, which may be older
// itself. It panics unless both values are Foldable.
func FoldInto(dst []byte, k MergeKind, older, newer []byte) []byte {
	var acc folded
	if acc.add(k, older, true) != nil || acc.add(k, newer, false) != nil {
		panic("engine: folding a value that is not Foldable")
	}
	return acc.encodeInto(dst, k)
}
