package rocks

import (
	"strconv"
)

// A bulk family takes large sorted writes and few reads, so its cost is how often a row is
// rewritten. It gets fewer and larger levels.
const (
	leastLevelBytes, mostLevelBytes = 64 << 20, 256 << 20
	// bulkFlushes is how many memtables make a compaction of level 0 worthwhile.
	bulkFlushes = 6
)

// bulkLevelBytes returns the size of level 0 and of the first level below it. It is about a third
// of the family, which bounds the space of replaced rows. now is the last result, or 0.
func bulkLevelBytes(familyBytes, now uint64) uint64 {
	want := min(max(familyBytes/3, leastLevelBytes), mostLevelBytes)
	if now == 0 || want == mostLevelBytes || want > now+now/4 || familyBytes < now*3/2 {
		return want
	}
	return now
}

func (d *Driver) bulkOptions(levelBytes uint64) map[string]string {
	memtables := uint64(float64(d.options.MemoryBytes) * d.options.WriteBufferShare)
	buffer := max(min(levelBytes/2, mostLevelBytes/4, memtables/4), minBufferBytes)
	return map[string]string{
		"max_bytes_for_level_base":           strconv.FormatUint(levelBytes, 10),
		"level0_file_num_compaction_trigger": strconv.Itoa(bulkFlushes),
		"write_buffer_size":                  strconv.FormatUint(buffer, 10),
		// The memtables of all stores then take at most twice their share while flushes are behind.
		"max_write_buffer_number": "2",
	}
}
