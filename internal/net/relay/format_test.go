package relay

import (
	"errors"
	"os"
	"strings"
	"testing"
)

func golden(t testing.TB, name string) string {
	t.Helper()
	data, err := os.ReadFile("testdata/golden/v1/" + name + ".bin")
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestGoldenRequests(t *testing.T) {
	for name, want := range map[string]request{
		"request": {node: "n2"}, "request-between-nodes": {"N_ä", "127.0.0.1:5000"},
	} {
		text := golden(t, name)
		in := strings.NewReader(text + "PRI")
		if got, err := readRequest(in); got != want || err != nil || in.Len() != 3 || want.encode() != text {
			t.Errorf("%s: read %+v, %v, left %d bytes, wrote %q", name, got, err, in.Len(), want.encode())
		}
		for n := range len(text) {
			if _, err := readRequest(strings.NewReader(text[:n])); err == nil {
				t.Errorf("%s: %d bytes were enough", name, n)
			}
		}
	}
}

func TestGoldenAnswers(t *testing.T) {
	if text := golden(t, "accepted"); text != accepted || readAnswer(strings.NewReader(text)) != nil {
		t.Errorf("%q is no acceptance", text)
	}
	text, want := golden(t, "refused"), Refusal{NoMember, "the cluster has no node n9"}
	got, ok := errors.AsType[*Refusal](readAnswer(strings.NewReader(text)))
	if !ok || *got != want || want.encode() != text {
		t.Errorf("read %v, wrote %q", got, want.encode())
	}
	if err := readAnswer(strings.NewReader("\x00\x00\x06\x04")); !errors.Is(err, errNoRelay) {
		t.Errorf("the HTTP/2 settings of an older node: %v", err)
	}
}

func TestOnlyMembersCanBeNamed(t *testing.T) {
	for _, line := range []string{"CONNECT 127.0.0.1:22 HTTP/1.1", "CONNECT n2:7401 HTTP/1.1",
		"CONNECT .keelstate.invalid:1 HTTP/1.1", "CONNECT 6x.keelstate-hex.invalid:1 HTTP/1.1",
		"CONNECT n2.keelstate.invalid HTTP/1.1", "CONNECT n2.keelstate.invalid:1", "COPY / HTTP/1.1",
		"CONNECT n2.keelstate.invalid:1 HTTP/1.1\r\nX: " + strings.Repeat("x", maxHeadBytes)} {
		if r, err := readRequest(strings.NewReader(line + "\r\n\r\n")); !errors.Is(err, errMalformed) {
			t.Errorf("%.60q: %+v, %v", line, r, err)
		}
	}
}

func FuzzRequestAndAnswer(f *testing.F) {
	for _, name := range []string{"request", "request-between-nodes", "accepted", "refused"} {
		f.Add(golden(f, name))
	}
	f.Fuzz(func(t *testing.T, text string) {
		if err := readAnswer(strings.NewReader(text)); err != nil && strings.ContainsAny(err.Error(), "\r\n\x1b") {
			t.Errorf("the refusal %q has control characters", err)
		}
		if r, err := readRequest(strings.NewReader(text)); err == nil && len(r.encode()) <= maxHeadBytes {
			if again, err := readRequest(strings.NewReader(r.encode())); again != r {
				t.Errorf("%+v became %+v, %v", r, again, err)
			}
		}
	})
}
