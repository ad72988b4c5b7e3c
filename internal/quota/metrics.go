package quota

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelstate/keelstate/internal/state/nonkeyed"
)

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, append([]string{"keyspace"}, labels...), nil)
}

var (
	limitDesc     = describe("keelstate_quota_limit", "A limit of a keyspace's quota.", "limit")
	mutationsDesc = describe("keelstate_quota_mutations_total", "Mutations that this node has charged to a keyspace with a quota.")
	bytesDesc     = describe("keelstate_quota_written_bytes_total", "Bytes that this node has charged to a keyspace with a quota.")
	storedDesc    = describe("keelstate_quota_stored_bytes", "Bytes of keyed state that a keyspace with a cap holds in the cluster, as this node last measured.")
	nonKeyedDesc  = describe("keelstate_quota_non_keyed_bytes", "Bytes of broadcast and operator state of a keyspace that has reserved space.")
	refusedDesc   = describe("keelstate_quota_refused_total", "Attempts to write that this node has refused for a keyspace's rate or stored bytes.", "cause")
)

// Describe implements prometheus.Collector.
func (m *Manager) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{limitDesc, mutationsDesc, bytesDesc, storedDesc, nonKeyedDesc, refusedDesc} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m *Manager) Collect(ch chan<- prometheus.Metric) {
	v, err := m.host.View()
	if err != nil {
		return
	}
	for _, q := range v.Quotas() {
		put := func(d *prometheus.Desc, kind prometheus.ValueType, n uint64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(d, kind, float64(n), append([]string{q.Keyspace}, labels...)...)
		}
		m.mu.Lock()
		a := *m.accountLocked(q.Keyspace)
		m.mu.Unlock()
		put(mutationsDesc, prometheus.CounterValue, a.used[mutations])
		put(bytesDesc, prometheus.CounterValue, a.used[bytes])
		put(refusedDesc, prometheus.CounterValue, a.throttled, "rate")
		put(refusedDesc, prometheus.CounterValue, a.capped, "stored_bytes")
		for name, limit := range map[string]uint64{"mutations_per_second": q.MutationsPerSecond, "bytes_per_second": q.BytesPerSecond,
			"stored_bytes": q.StoredBytes, "non_keyed_bytes": q.NonKeyedBytes} {
			if limit > 0 {
				put(limitDesc, prometheus.GaugeValue, limit, name)
			}
		}
		if q.StoredBytes > 0 {
			put(storedDesc, prometheus.GaugeValue, a.size.Stored)
		}
		if q.NonKeyedBytes > 0 {
			put(nonKeyedDesc, prometheus.GaugeValue, uint64(nonkeyed.BytesOf(v, q.Keyspace)))
		}
	}
}
