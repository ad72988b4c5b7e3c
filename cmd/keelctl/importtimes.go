package main

import (
	"errors"
	"time"
	_ "time/tzdata" // containers often have no zone files

	"github.com/spf13/pflag"

	"github.com/keelstate/keelstate/cmd/internal/bulk"
)

func registerTimeFlags(f *pflag.FlagSet, t *bulk.Times) {
	f.Func("time-unit", "`unit` of timers that are numbers: s, ms, us or ns (default ms)", func(name string) error {
		if t.Unit = bulk.TimeUnits[name]; t.Unit == 0 {
			return errors.New("use s, ms, us or ns")
		}
		return nil
	})
	f.Func("time-zone", "`zone` of timers that are dates without one, such as UTC", func(name string) (err error) {
		if t.Zone, err = time.LoadLocation(name); err != nil || name == "" {
			return errors.New("use UTC, or a name such as Europe/Paris")
		}
		return nil
	})
}
