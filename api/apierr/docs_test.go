package apierr_test

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/internal/base"
)

var rewrite = flag.Bool("rewrite", false, "rewrite generated documents")

const docsHead = `# Errors

A failed call returns a gRPC status with one ` + "`keelstate.v1.ErrorDetail`" + `. The detail has a
reason, an outcome and a hint on what to do. A failed result in a stream has the same detail
without a status. Reasons are stable; message texts may change.

## Outcomes

| outcome | meaning |
|---|---|
| not applied | The request had no effect and never will. |
| applied | The request took effect. Only a later step failed. |
| unknown | The request may have taken effect, or may still do so. |

Treat a detail without an outcome, or a status without a detail (a transport error), as
unknown. The Go client reports "not applied" if it knows that the request never left.
It reports a refusal by a proxy, like [one by a node](security.md#errors), as ` + "`permission_denied` or `unauthenticated`" + `.

## Reasons

"Retry: yes" means that the same request may succeed later. Resend a write with an unknown
outcome only under the same session and request number. If the outcome in a detail differs
from this table, trust the detail.

This file is generated: ` + "`go test ./api/apierr -run TestErrorsPage -rewrite`" + `.

| reason | meaning | outcome | retry | gRPC code |
|---|---|---|---|---|
`

// TestErrorsPage keeps docs/errors.md current.
func TestErrorsPage(t *testing.T) {
	var b bytes.Buffer
	b.WriteString(docsHead)
	for _, s := range base.Sentinels() {
		retry := "no"
		if s.Retryable {
			retry = "yes"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s | %s |\n", s.Reason, s.Error(), s.Outcome, retry, apierr.Code(s.Reason))
	}
	name := filepath.Join("..", "..", "docs", "errors.md")
	if *rewrite {
		if err := os.WriteFile(name, b.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, b.Bytes()) {
		t.Errorf("%s is out of date; run this test with -rewrite", name)
	}
}
