package console

// Jobs is the table of jobs.
type Jobs struct {
	// Rows are some of Total: first those with alerts, then those that run.
	Rows  []Job `json:"rows,omitempty"`
	Total int   `json:"total"`
	// Partial says that some shard, or the system group's leader, has not answered.
	Partial bool `json:"partial,omitempty"`
}

// Job is a Flink job, or one with ownership. Times are 0 if there is none.
type Job struct {
	Keyspace      string   `json:"keyspace"`
	Name          string   `json:"name"`
	FlinkID       string   `json:"flinkId,omitempty"`
	Running       bool     `json:"running"`
	Bytes         uint64   `json:"bytes"`
	RowsPerSecond *float64 `json:"rowsPerSecond,omitempty"`
	// Throttled and Refused count writes of the last minute.
	Throttled  uint64 `json:"throttled,omitempty"`
	Refused    uint64 `json:"refused,omitempty"`
	ProgressMs uint64 `json:"progressMs"`
	// PointMs is the newest resume point, and BackupPointMs the newest in a cluster checkpoint.
	PointMs           uint64   `json:"pointMs"`
	BackupPointMs     uint64   `json:"backupPointMs"`
	UnreferencedMarks int      `json:"unreferencedMarks"`
	OverdueTimerMs    uint64   `json:"overdueTimerMs"`
	Alerts            []string `json:"alerts,omitempty"`
}
