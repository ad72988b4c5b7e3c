package main

import (
	"context"
	"log/slog"
	"slices"
)

// notices is a slog.Handler that prints the client's notices as remarks, and nothing else that it logs.
type notices struct {
	app *app
	// brief says that a script reads the error, which comes in time to explain a wait.
	brief bool
}

func (a *app) notices() *slog.Logger {
	structured := slices.Contains([]string{"json", "jsonl", "yaml"}, a.output)
	return slog.New(notices{a, structured && a.timeout > 0 && a.timeout <= defaultTimeout})
}

func (notices) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }
func (n notices) WithAttrs([]slog.Attr) slog.Handler             { return n }
func (n notices) WithGroup(string) slog.Handler                  { return n }

func (n notices) Handle(_ context.Context, r slog.Record) error {
	for attr := range r.Attrs {
		if attr.Key == "keelstate" && (!n.brief || attr.Value.String() != "waiting") {
			n.app.prose("%s", r.Message)
		}
	}
	return nil
}
