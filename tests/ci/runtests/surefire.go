package main

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// surefireFolders match where Maven's test plugin leaves the reports of each module.
var surefireFolders = []string{
	"clients/java/target/surefire-reports",
	"flink/*/target/surefire-reports",
	"flink/*/target/flink-*/surefire-reports",
}

// surefireReport is the report of one test class.
type surefireReport struct {
	Name  string `xml:"name,attr"`
	Time  string `xml:"time,attr"`
	Cases []struct {
		Class    string           `xml:"classname,attr"`
		Name     string           `xml:"name,attr"`
		Time     string           `xml:"time,attr"`
		Failures []string         `xml:"failure"`
		Errors   []string         `xml:"error"`
		Skipped  *surefireSkipped `xml:"skipped"`
		Out      string           `xml:"system-out"`
		Err      string           `xml:"system-err"`
	} `xml:"testcase"`
}

type surefireSkipped struct {
	Message string `xml:"message,attr"`
	Trace   string `xml:",chardata"` // of a failed assumption
}

// surefire runs Maven and counts the test cases in the reports that it writes.
func (r *runner) surefire(ctx context.Context, stage string, argv ...string) tally {
	for _, old := range r.surefireFiles("*") {
		if err := os.RemoveAll(old); err != nil {
			return failure(stage, "maven", err.Error())
		}
	}
	t := r.check(ctx, stage, "maven", argv...) // it fails if something does not compile or a test's JVM dies
	t.Passed = 0
	for i := range t.Failed {
		t.Failed[i].Detail = mavenComplaint(t.Failed[i].Detail)
	}
	for _, file := range r.surefireFiles("TEST-*.xml") {
		t.add(readSurefire(stage, file))
	}
	if t.Passed == 0 && len(t.Failed) == 0 {
		t.add(failure(stage, "maven", "no test ran\n"))
	}
	return t
}

// mavenComplaint is Maven's output from its first error on.
func mavenComplaint(output string) string {
	if first := strings.Index(output, "[ERROR]"); first >= 0 {
		return output[first:]
	}
	return output
}

func (r *runner) surefireFiles(pattern string) (files []string) {
	for _, folder := range surefireFolders {
		found, _ := filepath.Glob(filepath.Join(r.dir, folder, pattern)) // the patterns are well-formed
		files = append(files, found...)
	}
	return files
}

func readSurefire(stage, file string) (t tally) {
	var report surefireReport
	text, err := os.ReadFile(file)
	if err = errors.Join(err, xml.Unmarshal(text, &report)); err != nil {
		return failure(stage, file, err.Error())
	}
	t.note(stage, event{Package: report.Name, Elapsed: surefireSeconds(report.Time)})
	for _, c := range report.Cases {
		o := outcome{Stage: stage, Package: c.Class, Test: c.Name}
		switch traces := slices.Concat(c.Failures, c.Errors); {
		case len(traces) > 0:
			o.Detail = fmt.Sprintf("%s\n%s", strings.TrimSpace(strings.Join(traces, "\n")), tail(c.Out+c.Err))
			t.Failed = append(t.Failed, o)
		case c.Skipped != nil:
			o.Detail, _, _ = strings.Cut(strings.TrimSpace(c.Skipped.Message+"\n"+c.Skipped.Trace), "\n")
			t.Skipped = append(t.Skipped, o)
		default:
			t.Passed++
		}
		t.note(stage, event{Package: c.Class, Test: c.Name, Elapsed: surefireSeconds(c.Time)})
	}
	return t
}

func surefireSeconds(text string) float64 {
	seconds, _ := strconv.ParseFloat(strings.ReplaceAll(text, ",", ""), 64) // only for the list of the slowest
	return seconds
}
