package keel

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	// patience is how long a call waits before the client says so. It repeats that after reminder.
	patience = 5 * time.Second
	reminder = time.Minute
	// stagger is how long the first endpoint has to answer before all are asked.
	stagger = 250 * time.Millisecond
)

// greet asks a further endpoint for the first topology, so that silent ones before it cost no time each.
func (c *Client) greet(endpoint string) {
	defer c.wg.Done()
	for pause(c.ctx, stagger) && c.topo.Load() == nil {
		if t, err := c.askTopology(endpoint); err == nil && c.topo.Load() == nil && c.learn(t) == nil {
			c.mu.Lock()
			for _, other := range c.endpoints {
				if why, tried := c.mu.contact[other]; !tried || why != "" {
					c.mu.silent[other] = time.Now()
				}
			}
			c.mu.Unlock()
		}
	}
}

// noContact says that an attempt did not get to talk to a node of the cluster.
func noContact(e *Error) bool {
	return e.Code == codeUnavailable || e.Code == codeDeadline || turnedAway(e)
}

// noteContact keeps how the latest attempt at an address went.
func (c *Client) noteContact(address string, err error) {
	why := ""
	if err != nil {
		if e := fromStatus(err); noContact(e) || errors.Is(e, ErrNotFounded) {
			why = briefly(e)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if why != noAnswer || c.mu.contact[address] == "" { // a call's last attempt may have had no time
		c.mu.contact[address] = why
	}
}

const (
	noAnswer = "no answer"
	// sentenceBytes is from where a cause is too long to be repeated in one error.
	sentenceBytes = 60
)

// grpcWrapping matches what gRPC puts around the cause of a failed connection.
var grpcWrapping = regexp.MustCompile(`^.*connection error: desc = "(?:transport: )?` +
	`(?:Error while dialing: (?:dial tcp\S* \S+: connect: )?|authentication handshake failed: )?(.*)"$`)

// briefly is the cause of a failed attempt.
func briefly(e *Error) string {
	if e.Code == codeDeadline {
		return noAnswer
	}
	if errors.Is(e, ErrNotFounded) {
		return e.condition()
	}
	return cmp.Or(e.Hint, e.condition())
}

// plainCause puts gRPC's account of a failed connection into a user's words.
func plainCause(text string) string {
	cause := grpcWrapping.ReplaceAllString(text, "$1")
	ungreeted := strings.Contains(cause, "server preface")
	switch {
	case cause == context.DeadlineExceeded.Error(), ungreeted && strings.Contains(cause, net.ErrClosed.Error()):
		return noAnswer
	case ungreeted && strings.Contains(cause, "HTTP/1.1"):
		return "an HTTP server answers; use the node's gRPC port"
	case ungreeted:
		return "the connection was closed at once; check that it leads to the gRPC port of a running node"
	}
	return cause
}

// outage lists the addresses that were tried and why each failed, except those that a text names already.
// It is empty if any address works.
func (c *Client) outage(text string) (causes []string) {
	addresses := c.candidates()
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, address := range addresses {
		why, tried := c.mu.contact[address]
		if tried && why == "" {
			return nil
		}
		if (tried || i < len(c.endpoints) && c.mu.nodes[address] != nil) && !strings.Contains(text, address) {
			if len(why) > sentenceBytes && strings.Contains(text, why) {
				why = "the same cause"
			}
			causes = append(causes, address+": "+cmp.Or(why, noAnswer))
		}
	}
	return causes
}

// withContacts adds to the error of a call that reached no node what else the client has tried.
func (c *Client) withContacts(e *Error) *Error {
	if e == nil || !noContact(e) {
		return e
	}
	causes := c.outage(e.Hint)
	if causes == nil {
		causes = slices.DeleteFunc(c.paths.Trouble(e.Hint), func(s string) bool { return strings.Contains(e.Hint, s) })
	}
	if len(causes) > 0 {
		e = e.clone()
		e.Hint = strings.TrimPrefix(e.Hint+"; "+strings.Join(causes, "; "), "; ")
	}
	return e
}

// sayWaiting logs that a call has waited for long, unless the client has just said so.
func (c *Client) sayWaiting(why *Error) {
	c.mu.Lock()
	due := time.Since(c.mu.saidWaiting) >= reminder
	if due {
		c.mu.saidWaiting = time.Now()
	}
	c.mu.Unlock()
	if !due {
		return
	}
	text := strings.Join(c.outage(""), "; ")
	if text == "" {
		text = c.withContacts(newError(ErrDeadline, OutcomeNotApplied, "").because(why)).Hint
	}
	c.notice(slog.LevelWarn, "waiting", "waiting for the cluster: "+cmp.Or(text, noAnswer))
}

// notice logs what the person who runs a program should see, even if the program has set no logger.
func (c *Client) notice(level slog.Level, kind, text string) {
	cmp.Or(c.opts.notices, slog.Default()).Log(c.ctx, level, text, "keelstate", kind)
}
