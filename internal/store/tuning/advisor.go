package tuning

import "fmt"

const (
	// A state moves to the hash table after an interval with getsForHash point reads, and
	// back after quietIntervals without one. scansForSkipList ordered scans move it back too,
	// until quietIntervals have passed without a scan.
	getsForHash      = 1000
	scansForSkipList = 4
	quietIntervals   = 60

	// A kind of read becomes rare after rareSamples samples in a row in which its share is
	// below rarePercent, and stays rare until a sample reaches commonPercent.
	sampleReads   = 1000
	rareSamples   = 10
	rarePercent   = 1
	commonPercent = 5
)

// Usage counts the reads of one state that reached the engine in one interval.
type Usage struct {
	// Gets and PrefixScans can use a filter. Absent counts those that found nothing.
	Gets, PrefixScans, Absent uint64
	// OrderedScans cross keys or run backwards. Each one sorts a hash memtable.
	OrderedScans uint64
}

// rarity counts the samples in a row in which a kind of read was rare.
type rarity int

func (r *rarity) rare() bool { return *r == rareSamples }

func (r *rarity) observe(n, of uint64) {
	switch {
	case 100*n < rarePercent*of:
		*r = min(*r+1, rareSamples)
	case 100*n >= commonPercent*of || !r.rare():
		*r = 0
	}
}

// Advisor chooses the memtable and the filter of one state on one replica.
type Advisor struct {
	// Collection is set for lists and maps.
	Collection bool

	scans        uint64
	quiet        int
	hot          int // intervals for which the hash table stays
	sample       Usage
	absent, gets rarity
}

// Observe takes the usage of the latest interval.
func (a *Advisor) Observe(u Usage) {
	if a.quiet++; u.OrderedScans > 0 {
		a.scans, a.quiet = a.scans+u.OrderedScans, 0
	} else if a.quiet >= quietIntervals {
		a.scans = 0
	}
	if a.hot = max(a.hot-1, 0); u.Gets >= getsForHash {
		a.hot = quietIntervals
	}
	s := &a.sample
	s.Gets, s.PrefixScans, s.Absent = s.Gets+u.Gets, s.PrefixScans+u.PrefixScans, s.Absent+u.Absent
	if reads := s.Gets + s.PrefixScans; reads >= sampleReads {
		a.absent.observe(s.Absent, reads)
		a.gets.observe(s.Gets, reads)
		*s = Usage{}
	}
}

// Memtable returns Hash or SkipList.
func (a *Advisor) Memtable() Choice {
	switch {
	case a.Collection:
		return Choice{SkipList, "lists and maps are read in order"}
	case a.scans >= scansForSkipList:
		return Choice{SkipList, fmt.Sprintf("%d recent scans across keys", a.scans)}
	case a.hot == 0:
		return Choice{SkipList, "few point reads reach the engine"}
	}
	return Choice{Hash, "the state has many point reads and is rarely scanned"}
}

// Filter returns Key, Prefix or Upper. The bottom level's filters help only reads of
// absent keys, so their usefulness is known whether or not they exist.
func (a *Advisor) Filter() Choice {
	switch {
	case a.absent.rare():
		return Choice{Upper, "nearly all reads find their key, so the bottom level needs no filter"}
	case a.Collection && a.gets.rare():
		return Choice{Prefix, "nearly all reads scan one key's entries"}
	}
	return Choice{Key, "reads may ask for absent keys"}
}
