# Prometheus alerts for Keelstate. Scrape each cluster as a job of its own.
groups:
  - name: keelstate
    rules:
      - alert: KeelstateNodeDown
        expr: up == 0 and on (job) last_over_time(keelstate_build_info[7d])
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#node-down-or-not-ready

      - alert: KeelstateNodeNotReady
        expr: keelstate_node_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#node-down-or-not-ready

      - alert: KeelstateNoLeader
        expr: max by (job, group) (keelstate_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} has no leader."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#lost-quorum

      - alert: KeelstateMissingVoters
        expr: max by (job, group) (keelstate_missing_voters) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} lacks voters."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#missing-voters

      - alert: KeelstateApplyLag
        expr: keelstate_applied_lag_entries{group!="system"} > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is slow to apply the log of {{ $labels.group }}."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#slow-node

      - alert: KeelstateSlowFsync
        expr: histogram_quantile(0.99, rate(keelstate_raftlog_sync_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Over 1 % of the fsyncs of {{ $labels.instance }} take longer than 250 ms."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#slow-node

      - alert: KeelstateWriteStall
        expr: avg_over_time(keelstate_store_write_stalled[5m]) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Compaction delays writes to {{ $labels.group }} on {{ $labels.instance }}."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#slow-node

      - alert: KeelstateDiskFilling
        expr: 1 - keelstate_disk_free_bytes / keelstate_disk_size_bytes > 0.70
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "The disk of {{ $labels.instance }} is more than 70 % full."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#full-disk

      - alert: KeelstateDiskLow
        expr: 1 - keelstate_disk_free_bytes / keelstate_disk_size_bytes > 0.85
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is more than 85 % full."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#full-disk

      - alert: KeelstateDiskFull
        expr: 1 - keelstate_disk_free_bytes / keelstate_disk_size_bytes > 0.95 or keelstate_disk_low == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is almost full."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#full-disk

      - alert: KeelstateDiskFailing
        expr: keelstate_disk_hung == 1 or max without (group) (keelstate_store_failed) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Disk writes hang or fail on {{ $labels.instance }}."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#failing-disk

      - alert: KeelstateCorruption
        expr: |
          increase(keelstate_scrub_findings_total[1h]) > 0
          or increase(keelstate_replicas_damaged_total[1h]) > 0
          or keelstate_replica_damaged == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found damage in its replica of {{ $labels.group }}."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#failing-disk

      - alert: KeelstateCheckpointOverdue
        expr: |
          max by (job) (
            time() - keelstate_checkpoint_last_timestamp_seconds > 3 * (keelstate_checkpoint_interval_seconds > 0)
            and (keelstate_checkpoint_last_number > 0 or time() - process_start_time_seconds > 3 * keelstate_checkpoint_interval_seconds)
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No checkpoint has completed for three intervals."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#failing-checkpoints

      - alert: KeelstateCheckpointFailing
        expr: max by (job) (keelstate_checkpoint_last_failed_number) > max by (job) (keelstate_checkpoint_last_number)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The newest checkpoint failed."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#failing-checkpoints

      - alert: KeelstateObjectStoreErrors
        expr: sum by (job, instance) (rate(keelstate_object_store_calls_total{reason!~"ok|not_found|conflict|precondition_failed|cancelled"}[10m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Calls from {{ $labels.instance }} to the object store keep failing."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#failing-checkpoints

      - alert: KeelstateJobStalled
        expr: max by (job) (keelstate_job_alerts{alert="stalled"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A job has stopped making progress."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#stalled-job

      - alert: KeelstateNoResumePoint
        expr: max by (job) (keelstate_job_alerts{alert="no-resume-point"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A Flink job has no recent resume point."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#no-recent-resume-point

      - alert: KeelstateMarksPileUp
        expr: max by (job) (keelstate_job_alerts{alert="marks-pile-up"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The marks of a Flink job pile up."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#marks-pile-up

      - alert: KeelstateKeyspaceFull
        expr: |
          max by (job, keyspace) (keelstate_quota_stored_bytes)
          > max by (job, keyspace) (keelstate_quota_limit{limit="stored_bytes"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Keyspace {{ $labels.keyspace }} is at its cap."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#keyspace-at-its-cap

      - alert: KeelstateOperationStuck
        expr: min by (job) (keelstate_operation_idle_seconds) > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An operation has been in the same step for an hour."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#stuck-operation

      - alert: KeelstateClockOffset
        expr: abs(keelstate_clock_timestamp_seconds - timestamp(keelstate_clock_timestamp_seconds)) > 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.instance }} and Prometheus differ by more than 2 s."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#wrong-clock

      - alert: KeelstateVersionSkew
        expr: count by (job) (count by (job, version) (keelstate_build_info)) > 1
        for: 60m
        labels: {severity: warning}
        annotations:
          summary: "The nodes run different releases."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#restart-and-upgrade

      - alert: KeelstateCertificateExpiring
        expr: |
          (keelstate_certificate_expiry_timestamp_seconds > 0) - time() < 30 * 86400
          unless keelstate_certificate_expiry_timestamp_seconds - time() >= keelstate_certificate_lifetime_seconds / 4
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} or its CA expires within 30 days."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#expiring-certificate

      - alert: KeelstateCertificateAlmostExpired
        expr: |
          (keelstate_certificate_expiry_timestamp_seconds > 0) - time() < 7 * 86400
          unless keelstate_certificate_expiry_timestamp_seconds - time() >= keelstate_certificate_lifetime_seconds / 10
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.instance }} or its CA expires within 7 days."
          runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#expiring-certificate
