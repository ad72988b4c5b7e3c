package main

// maxOutput bounds the output kept per test, in bytes.
const maxOutput = 64 << 10

// An excerpt keeps the start and the end of a test's output, and drops the middle. The start shows how the trouble
// began, and the end has the failed assertion.
type excerpt struct {
	start, end []byte
	cut        bool
}

func (e *excerpt) add(text string) {
	const half = maxOutput / 2
	n := min(half-len(e.start), len(text))
	e.start, e.end = append(e.start, text[:n]...), append(e.end, text[n:]...)
	if len(e.end) > half {
		e.end, e.cut = e.end[len(e.end)-half:], true
	}
}

func (e *excerpt) String() string {
	if e.cut {
		return string(e.start) + "\n... (cut)\n" + string(e.end)
	}
	return string(e.start) + string(e.end)
}
