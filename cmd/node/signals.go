package main

import (
	"os"
	"os/signal"
	"syscall"
)

// stopSignals returns a channel with the signals that stop a node. A closed
// terminal (SIGHUP) and a log reader that has exited (SIGPIPE) do not.
func stopSignals() chan os.Signal {
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	return signals
}
