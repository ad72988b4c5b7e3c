package raftgroup

import (
	"strings"
	"testing"
	"time"
)

func TestPulseNamesWhatHangs(t *testing.T) {
	now := time.Now()
	at := func(age time.Duration) *time.Time { t := now.Add(-age); return &t }
	for _, c := range []struct {
		loop, apply *time.Time
		want        string
	}{
		{nil, nil, ""}, // never looked at
		{at(time.Second), at(2 * time.Second), ""},
		{at(time.Minute), at(time.Second), "main loop"},
		{at(time.Second), at(time.Minute), "state machine"},
	} {
		var p pulse
		p.Loop.at.Store(c.loop)
		p.apply.at.Store(c.apply)
		if got := p.hangs(now, LiveLimit); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}

func TestPulsePace(t *testing.T) {
	for check, want := range map[time.Duration]time.Duration{time.Second: 2 * time.Second, 5 * time.Second: 5 * time.Second, time.Hour: LiveLimit / 4} {
		if got := pulsePace(check); got != want {
			t.Errorf("pulses every %v with looks every %v, want %v", got, check, want)
		}
	}
}
