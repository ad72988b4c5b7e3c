package ttl

// Progress is what one shard records about the passing of time for one state.
type Progress struct {
	// Floor is the least horizon: what lies at or below it is gone for every reader.
	Floor uint64
	// Watermark is the event time as a timestamp, 0 before the first one, and
	// WatermarkAt the shard clock when it was set.
	Watermark, WatermarkAt uint64
}

// EventTimestamp converts an event time to a timestamp. It adds 1, because event
// time 0 is valid and timestamp 0 means "never expires".
func EventTimestamp(eventTimeMs uint64) uint64 { return eventTimeMs + 1 }

// now is the present in the state's time domain, as a timestamp.
func (p Progress) now(c *Config, clockMs uint64) uint64 {
	if !c.EventTime {
		return clockMs
	}
	if idleFrom := p.WatermarkAt + c.IdleMs; c.IdleMs != 0 && p.Watermark != 0 && clockMs > idleFrom {
		return p.Watermark + clockMs - idleFrom
	}
	return p.Watermark
}

// EventTime is the watermark as a timestamp, with what an idle limit has added.
func (p Progress) EventTime(c *Config, clockMs uint64) uint64 { return p.now(c, clockMs) }

// Horizon is the newest timestamp that is expired at the shard clock; 0 if none is.
func (p Progress) Horizon(c *Config, clockMs uint64) uint64 {
	if now := p.now(c, clockMs); c.Ms != 0 && now > c.Ms {
		return max(p.Floor, now-c.Ms)
	}
	return p.Floor
}

// Hidden is the newest timestamp that no read returns.
func (p Progress) Hidden(c *Config, clockMs uint64) uint64 {
	if c.ReturnExpired {
		return p.Floor
	}
	return p.Horizon(c, clockMs)
}

// Timestamp is what a value gets that is written at the shard clock. given is the
// timestamp that came with the write, or 0.
func (p Progress) Timestamp(c *Config, clockMs, given uint64) uint64 {
	switch {
	case c.Ms == 0:
		return 0
	case c.EventTime && given != 0:
		return given
	}
	return max(p.now(c, clockMs), given, 1)
}

// Settled makes the expiry of everything that is expired now final.
func (p Progress) Settled(c *Config, clockMs uint64) Progress {
	p.Floor = p.Horizon(c, clockMs)
	return p
}

// Advanced raises the watermark to a timestamp and restarts the idle limit.
func (p Progress) Advanced(c *Config, clockMs, watermark uint64) Progress {
	if c.EventTime {
		p.Watermark, p.WatermarkAt = max(p.now(c, clockMs), watermark), clockMs
	}
	return p
}

// Leaving is the progress with which the settings that replace c start (TL1).
func (p Progress) Leaving(c *Config, clockMs uint64) Progress {
	return p.Settled(c, clockMs).Advanced(c, clockMs, 0)
}
