package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

func tempCSV(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "table.csv")
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestAirportsAddCityAndState(t *testing.T) {
	const header = "date,delay,distance,origin,destination\n"
	input := tempCSV(t, header+"2001/01/01 00:47,1,2,ATL,PUW\n2001/01/01 00:48,3,4,PUW,ATL\n")
	const report = "origin,flights,destinations,delay_max,delay_mean,distance_sum,last_date,late,top_destination%s\n" +
		"ATL,1,1,1,1.000,2,2001/01/01 00:47,0,PUW%s\nPUW,1,1,3,3.000,4,2001/01/01 00:48,0,ATL%s\n"
	for _, recovery := range []string{recoverySession, recoveryRollback} {
		t.Run(recovery, func(t *testing.T) {
			c := cluster.New(t, cluster.Options{Nodes: 1})
			flights := func(args ...string) (int, string, string) {
				return runWith(t, append(args, "--quiet", "--endpoints", c.Endpoints()[0], "--recovery", recovery, "--report", "-")...)
			}
			plain := fmt.Sprintf(report, "", "", "")
			for i, step := range []struct{ airports, want, warning string }{
				{"", plain, ""},
				{"testdata/airports.csv", fmt.Sprintf(report, ",city,state", ",Atlanta,GA", `,"Pullman/Moscow,ID",WA`), ""},
				{tempCSV(t, "State;IATA;City\r\n@x; atl ;=1+1\r\n@x;ATL;=1+1\r\n"),
					fmt.Sprintf(report, ",city,state", ",'=1+1,'@x", ",,"), `lacks 1 of 2 origins, such as "PUW"`},
			} {
				code, got, stderr := flights("--input", input, "--airports", step.airports)
				if code != 0 || got != step.want || !strings.Contains(stderr, step.warning) {
					t.Fatalf("run %d: exit %d, %s\n%swant\n%s", i, code, stderr, got, step.want)
				}
			}
			if _, got, stderr := flights(); got != plain {
				t.Errorf("without the flag: %s%s", got, stderr)
			}
			if recovery == recoverySession {
				other := tempCSV(t, header+"2002/01/01 00:47,1,2,ATL,PUW\n")
				if code, _, stderr := flights("--input", other, "--airports", "testdata/airports.csv"); code != exitRefused {
					t.Errorf("other flights: exit %d, %s", code, stderr)
				}
			}
			stored, _, err := airportState(c.Client(), "flights").Entries(t.Context(), keel.Linearizable())
			if err != nil || len(stored) != 1 || stored[0].Value.City != "=1+1" {
				t.Errorf("want the table of the last successful run, got %d entries, %v", len(stored), err)
			}
		})
	}
}

func TestBadAirportsWriteNothing(t *testing.T) {
	c := cluster.New(t, cluster.Options{Nodes: 1})
	const header = "iata,city,state\n"
	rows := func(n int, city string) string {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, "A%d,%s,GA\n", i, city)
		}
		return b.String()
	}
	for want, text := range map[string]string{
		`lacks the column "state"`: "iata,city\nATL,Atlanta\n",
		"no airports":              header,
		"line 2: iata is empty":    header + ",Atlanta,GA\n",
		"line 2":                   header + "ATL,Atlanta\n",
		"UTF-8":                    header + "SJC,San Jos\xe9,CA\n",
		"city or state on line 2":  header + "ATL,Atlanta,GA\natl,Athens,GA\n",
		"more than 10000":          header + rows(10_001, "x"),
		"--airports: storing":      header + rows(50, strings.Repeat("x", 50_000)),
	} {
		code, stdout, stderr := runWith(t, "--endpoints", c.Endpoints()[0], "--input", testInput, "--skip-bad", "--report", "-", "--airports", tempCSV(t, text))
		if code != exitFailed || stdout != "" || !strings.Contains(stderr, want) {
			t.Errorf("exit %d, %q; want %q", code, stderr, want)
		}
	}
	client := c.Client()
	if states, err := client.States(t.Context(), ""); err != nil || len(states) > 0 {
		t.Errorf("keyed states: %v, %v", states, err)
	}
	if states, err := client.NonKeyedStates(t.Context(), "", keel.Linearizable()); err != nil || len(states) > 0 {
		t.Errorf("broadcast states: %v, %v", states, err)
	}
}
