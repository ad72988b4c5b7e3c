package keel

import (
	"fmt"
	"strings"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/internal/base"
)

// fromNode reads the error of a call to an address. A failure of the connection
// names the address; an answer of the node stays as it is.
func fromNode(address string, err error) *Error {
	e := fromStatus(err)
	if apierr.DetailOf(err) == nil && e.Code != base.ErrInvalid.Reason && e.Code != codeNotReady {
		e = e.at(address)
	}
	return e
}

// at adds an address to the hint, unless the hint has it.
func (e *Error) at(address string) *Error {
	switch {
	case e.Hint == "":
		e.Hint = "no answer from " + address
	case !strings.Contains(e.Hint, address):
		e.Hint = address + ": " + e.Hint
	}
	return e
}

// rootCause picks the failure that best explains why a request is still open. A
// redirect or a timeout must not hide, say, that the leader cannot be reached.
func rootCause(known, next *Error) *Error {
	rank := func(e *Error) int {
		switch e.Code {
		case base.ErrNotLeader.Reason, base.ErrSessionOrder.Reason:
			return 0
		case codeDeadline:
			return 1
		}
		return 2
	}
	if next == nil || known != nil && rank(known) > rank(next) {
		return known
	}
	return next
}

// because adds to a deadline error the failure that kept the call waiting.
func (e *Error) because(why *Error) *Error {
	if why == nil {
		return e
	}
	e.throttled = why.Throttled()
	text := why.Hint
	if why.Code != codeDeadline {
		text = "last failure: " + why.condition()
		if why.Hint != "" {
			text += ": " + why.Hint
		}
	}
	if e.Hint != "" && !strings.Contains(text, e.Hint) {
		text = e.Hint + "; " + text
	}
	e.Hint = text
	return e
}

// expired is the error of a request without effect whose context ended.
func expired(ctxErr error, why *Error) *Error {
	e := deadlineError(fmt.Errorf("%w: %w", ctxErr, why), OutcomeNotApplied).because(why)
	e.Shard = why.Shard
	return e
}

// condition is the field and what went wrong, without outcome and hint.
func (e *Error) condition() string {
	text := base.SentinelOf(e.cause).Error()
	switch {
	case e.message != "":
		text = e.message
	case e.Code == codeDeadline && e.Outcome != OutcomeUnknown:
		text = "the deadline passed"
	case text == "": // a reason that this build has no text for
		text = strings.ReplaceAll(string(e.Code), "_", " ")
	}
	if e.Field != "" {
		return e.Field + ": " + text
	}
	return text
}

// limitOf names the limits of a field such as "mutations[0].key". A shard records
// only the reason and the field of a refused write, so its answer has no hint.
func limitOf(field string) string {
	name, _, _ := strings.Cut(field[strings.LastIndexByte(field, '.')+1:], "[")
	switch name {
	case "key", "user_key", "namespace":
		return "a key, user key or namespace has at most 32 KiB"
	case "value", "bytes":
		return "a value has at most 4 MiB"
	case "elements", "entries":
		return "a mutation has at most 100000 elements or entries and 8 MiB; an element or accumulator has at most 4 MiB, a topk element 1 KiB"
	case "sources":
		return "a merge has at most 100000 sources with names of at most 32 KiB, and copies at most 1000000 elements and 64 MiB"
	case "mutations":
		return "a request has at most 10000 mutations and 8 MiB for one shard; an accumulator has at most 4 MiB"
	}
	return ""
}
