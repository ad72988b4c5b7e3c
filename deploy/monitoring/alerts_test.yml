# Run with: promtool test rules alerts_test.yml
# Each fault starts at minute 10. Its alert must be silent one minute before it is due.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="ks",instance="n1"}', values: 1x9 0x70}
      - {series: 'keelstate_build_info{job="ks",instance="n1"}', values: 1x9 stale}
      - {series: 'up{job="other",instance="x"}', values: 0x80}
    alert_rule_test:
      - {alertname: KeelstateNodeDown, eval_time: 11m, exp_alerts: []}
      - alertname: KeelstateNodeDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: critical, job: ks, instance: n1}
            exp_annotations:
              summary: n1 cannot be scraped.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#node-down-or-not-ready

  - interval: 1m
    input_series:
      - {series: 'keelstate_node_ready{job="ks",instance="n1"}', values: 1x9 0x70}
    alert_rule_test:
      - {alertname: KeelstateNodeNotReady, eval_time: 19m, exp_alerts: []}
      - alertname: KeelstateNodeNotReady
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks, instance: n1}
            exp_annotations:
              summary: n1 is not ready.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#node-down-or-not-ready

  - interval: 1m
    input_series:
      - {series: 'keelstate_has_leader{job="ks",instance="n1",group="S1"}', values: 1x9 0x70}
      - {series: 'keelstate_has_leader{job="ks",instance="n2",group="S1"}', values: 0x80}
    alert_rule_test:
      - {alertname: KeelstateNoLeader, eval_time: 10m, exp_alerts: []}
      - alertname: KeelstateNoLeader
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: ks, group: S1}
            exp_annotations:
              summary: Group S1 has no leader.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#lost-quorum

  - interval: 1m
    input_series:
      - {series: 'keelstate_missing_voters{job="ks",instance="n1",group="S1"}', values: 0x9 1 1 stale}
      - {series: 'keelstate_missing_voters{job="ks",instance="n2",group="S1"}', values: _x12 1x60}
    alert_rule_test:
      - {alertname: KeelstateMissingVoters, eval_time: 14m, exp_alerts: []}
      - alertname: KeelstateMissingVoters
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks, group: S1}
            exp_annotations:
              summary: Group S1 lacks voters.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#missing-voters

  - interval: 1m
    input_series:
      - {series: 'keelstate_applied_lag_entries{job="ks",instance="n1",group="S1"}', values: 900x9 5000x70}
    alert_rule_test:
      - {alertname: KeelstateApplyLag, eval_time: 14m, exp_alerts: []}
      - alertname: KeelstateApplyLag
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks, instance: n1, group: S1}
            exp_annotations:
              summary: n1 is slow to apply the log of S1.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#slow-node

  - interval: 1m
    input_series:
      - {series: 'keelstate_raftlog_sync_seconds_bucket{job="ks",instance="n1",le="0.1"}', values: 0+100x9 900x70}
      - {series: 'keelstate_raftlog_sync_seconds_bucket{job="ks",instance="n1",le="1"}', values: 0+100x80}
      - {series: 'keelstate_raftlog_sync_seconds_bucket{job="ks",instance="n1",le="+Inf"}', values: 0+100x80}
    alert_rule_test:
      - {alertname: KeelstateSlowFsync, eval_time: 19m, exp_alerts: []}
      - alertname: KeelstateSlowFsync
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks, instance: n1}
            exp_annotations:
              summary: Over 1 % of the fsyncs of n1 take longer than 250 ms.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#slow-node

  - interval: 1m
    input_series:
      - {series: 'keelstate_store_write_stalled{job="ks",instance="n1",group="S1"}', values: 0x8 1x70}
    alert_rule_test:
      - {alertname: KeelstateWriteStall, eval_time: 14m, exp_alerts: []}
      - alertname: KeelstateWriteStall
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks, instance: n1, group: S1}
            exp_annotations:
              summary: Compaction delays writes to S1 on n1.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#slow-node

  - interval: 1m
    input_series:
      - {series: 'keelstate_disk_free_bytes{job="ks",instance="n1"}', values: 31x9 29x70}
      - {series: 'keelstate_disk_size_bytes{job="ks",instance="n1"}', values: 100x80}
    alert_rule_test:
      - {alertname: KeelstateDiskFilling, eval_time: 19m, exp_alerts: []}
      - alertname: KeelstateDiskFilling
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: info, job: ks, instance: n1}
            exp_annotations:
              summary: The disk of n1 is more than 70 % full.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#full-disk

  - interval: 1m
    input_series:
      - {series: 'keelstate_disk_free_bytes{job="ks",instance="n1"}', values: 16x9 14x70}
      - {series: 'keelstate_disk_size_bytes{job="ks",instance="n1"}', values: 100x80}
    alert_rule_test:
      - {alertname: KeelstateDiskLow, eval_time: 19m, exp_alerts: []}
      - alertname: KeelstateDiskLow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks, instance: n1}
            exp_annotations:
              summary: The disk of n1 is more than 85 % full.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#full-disk

  - interval: 1m
    input_series:
      - {series: 'keelstate_disk_free_bytes{job="ks",instance="n1"}', values: 6x9 4x70}
      - {series: 'keelstate_disk_size_bytes{job="ks",instance="n1"}', values: 100x80}
    alert_rule_test:
      - {alertname: KeelstateDiskFull, eval_time: 10m, exp_alerts: []}
      - alertname: KeelstateDiskFull
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: ks, instance: n1}
            exp_annotations:
              summary: The disk of n1 is almost full.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#full-disk

  - interval: 1m
    input_series:
      - {series: 'keelstate_disk_hung{job="ks",instance="n1"}', values: 0x9 1 0x60}
      - {series: 'keelstate_store_failed{job="ks",instance="n1",group="S1"}', values: 0x10 1x60}
    alert_rule_test:
      - {alertname: KeelstateDiskFailing, eval_time: 10m, exp_alerts: []}
      - alertname: KeelstateDiskFailing
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: ks, instance: n1}
            exp_annotations:
              summary: Disk writes hang or fail on n1.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#failing-disk

  - interval: 1m
    input_series:
      - {series: 'keelstate_scrub_findings_total{job="ks",instance="n1",group="S1"}', values: 0x9 1x70}
    alert_rule_test:
      - {alertname: KeelstateCorruption, eval_time: 9m, exp_alerts: []}
      - alertname: KeelstateCorruption
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: ks, instance: n1, group: S1}
            exp_annotations:
              summary: n1 found damage in its replica of S1.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#failing-disk

  - interval: 1m
    input_series:
      - {series: 'keelstate_checkpoint_last_timestamp_seconds{job="ks",instance="n1"}', values: 30x80}
      - {series: 'keelstate_checkpoint_interval_seconds{job="ks",instance="n1"}', values: 180x80}
      - {series: 'keelstate_checkpoint_last_number{job="ks",instance="n1"}', values: 1x80}
      - {series: 'keelstate_checkpoint_last_timestamp_seconds{job="off",instance="n1"}', values: 30x80}
      - {series: 'keelstate_checkpoint_interval_seconds{job="off",instance="n1"}', values: 0x80}
      - {series: 'keelstate_checkpoint_last_number{job="off",instance="n1"}', values: 1x80}
    alert_rule_test:
      - {alertname: KeelstateCheckpointOverdue, eval_time: 14m, exp_alerts: []}
      - alertname: KeelstateCheckpointOverdue
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks}
            exp_annotations:
              summary: No checkpoint has completed for three intervals.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#failing-checkpoints

  - interval: 1m
    input_series:
      - {series: 'keelstate_checkpoint_last_failed_number{job="ks",instance="n1"}', values: 2x9 4x70}
      - {series: 'keelstate_checkpoint_last_number{job="ks",instance="n1"}', values: 3x80}
    alert_rule_test:
      - {alertname: KeelstateCheckpointFailing, eval_time: 24m, exp_alerts: []}
      - alertname: KeelstateCheckpointFailing
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks}
            exp_annotations:
              summary: The newest checkpoint failed.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#failing-checkpoints

  - interval: 1m
    input_series:
      - {series: 'keelstate_object_store_calls_total{job="ks",instance="n1",reason="object_store"}', values: 0x9 1+1x70}
      - {series: 'keelstate_object_store_calls_total{job="ks",instance="n1",reason="not_found"}', values: 0+5x80}
    alert_rule_test:
      - {alertname: KeelstateObjectStoreErrors, eval_time: 24m, exp_alerts: []}
      - alertname: KeelstateObjectStoreErrors
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks, instance: n1}
            exp_annotations:
              summary: Calls from n1 to the object store keep failing.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#failing-checkpoints

  - interval: 1m
    input_series:
      - {series: 'keelstate_operation_idle_seconds{job="ks",instance="n1"}', values: 3060+60x80}
    alert_rule_test:
      - {alertname: KeelstateOperationStuck, eval_time: 14m, exp_alerts: []}
      - alertname: KeelstateOperationStuck
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks}
            exp_annotations:
              summary: An operation has been in the same step for an hour.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#stuck-operation

  - interval: 1m
    input_series:
      - {series: 'keelstate_clock_timestamp_seconds{job="ks",instance="n1"}', values: 1+60x9 595+60x70}
    alert_rule_test:
      - {alertname: KeelstateClockOffset, eval_time: 19m, exp_alerts: []}
      - alertname: KeelstateClockOffset
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks, instance: n1}
            exp_annotations:
              summary: The clocks of n1 and Prometheus differ by more than 2 s.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#wrong-clock

  - interval: 1m
    input_series:
      - {series: 'keelstate_build_info{job="ks",instance="n1",version="a"}', values: 1x80}
      - {series: 'keelstate_build_info{job="ks",instance="n2",version="a"}', values: 1x9 stale}
      - {series: 'keelstate_build_info{job="ks",instance="n2",version="b"}', values: _x10 1x70}
    alert_rule_test:
      - {alertname: KeelstateVersionSkew, eval_time: 69m, exp_alerts: []}
      - alertname: KeelstateVersionSkew
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks}
            exp_annotations:
              summary: The nodes run different releases.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#restart-and-upgrade

  - interval: 1m
    input_series:
      - {series: 'keelstate_certificate_expiry_timestamp_seconds{job="ks",instance="n1"}', values: 2592570x20}
      - {series: 'keelstate_certificate_expiry_timestamp_seconds{job="ks",instance="plaintext"}', values: 0x20}
    alert_rule_test:
      - {alertname: KeelstateCertificateExpiring, eval_time: 9m, exp_alerts: []}
      - alertname: KeelstateCertificateExpiring
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks, instance: n1}
            exp_annotations:
              summary: The certificate of n1 or its CA expires within 30 days.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#expiring-certificate

  - interval: 1m
    input_series:
      - {series: 'keelstate_certificate_expiry_timestamp_seconds{job="ks",instance="n1"}', values: 605370x20}
      - {series: 'keelstate_certificate_expiry_timestamp_seconds{job="ks",instance="plaintext"}', values: 0x20}
    alert_rule_test:
      - {alertname: KeelstateCertificateAlmostExpired, eval_time: 9m, exp_alerts: []}
      - alertname: KeelstateCertificateAlmostExpired
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: ks, instance: n1}
            exp_annotations:
              summary: The certificate of n1 or its CA expires within 7 days.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#expiring-certificate

  # A certificate for 100 minutes.
  - interval: 1m
    input_series:
      - {series: 'keelstate_certificate_expiry_timestamp_seconds{job="ks",instance="n1"}', values: 6000x100}
      - {series: 'keelstate_certificate_lifetime_seconds{job="ks",instance="n1"}', values: 6000x100}
    alert_rule_test:
      - {alertname: KeelstateCertificateExpiring, eval_time: 74m, exp_alerts: []}
      - alertname: KeelstateCertificateExpiring
        eval_time: 76m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks, instance: n1}
            exp_annotations:
              summary: The certificate of n1 or its CA expires within 30 days.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#expiring-certificate
      - {alertname: KeelstateCertificateAlmostExpired, eval_time: 89m, exp_alerts: []}
      - alertname: KeelstateCertificateAlmostExpired
        eval_time: 91m
        exp_alerts:
          - exp_labels: {severity: critical, job: ks, instance: n1}
            exp_annotations:
              summary: The certificate of n1 or its CA expires within 7 days.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#expiring-certificate

  - interval: 1m
    input_series:
      - {series: 'keelstate_job_alerts{job="ks",instance="n1",alert="stalled"}', values: 0x4 1x10}
      - {series: 'keelstate_job_alerts{job="other",instance="n1",alert="another"}', values: 1x15}
    alert_rule_test:
      - {alertname: KeelstateJobStalled, eval_time: 6m, exp_alerts: []}
      - alertname: KeelstateJobStalled
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks}
            exp_annotations:
              summary: A job has stopped making progress.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#stalled-job

  - interval: 1m
    input_series:
      - {series: 'keelstate_job_alerts{job="ks",instance="n1",alert="no-resume-point"}', values: 0x4 1x10}
      - {series: 'keelstate_job_alerts{job="other",instance="n1",alert="another"}', values: 1x15}
    alert_rule_test:
      - {alertname: KeelstateNoResumePoint, eval_time: 6m, exp_alerts: []}
      - alertname: KeelstateNoResumePoint
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks}
            exp_annotations:
              summary: A Flink job has no recent resume point.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#no-recent-resume-point

  - interval: 1m
    input_series:
      - {series: 'keelstate_job_alerts{job="ks",instance="n1",alert="marks-pile-up"}', values: 0x4 1x10}
      - {series: 'keelstate_job_alerts{job="other",instance="n1",alert="another"}', values: 1x15}
    alert_rule_test:
      - {alertname: KeelstateMarksPileUp, eval_time: 6m, exp_alerts: []}
      - alertname: KeelstateMarksPileUp
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks}
            exp_annotations:
              summary: The marks of a Flink job pile up.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#marks-pile-up

  - interval: 1m
    input_series:
      - {series: 'keelstate_quota_stored_bytes{job="ks",instance="n1",keyspace="shop"}', values: 900x4 1100x10}
      - {series: 'keelstate_quota_limit{job="ks",instance="n1",keyspace="shop",limit="stored_bytes"}', values: 1000x15}
    alert_rule_test:
      - {alertname: KeelstateKeyspaceFull, eval_time: 6m, exp_alerts: []}
      - alertname: KeelstateKeyspaceFull
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: ks, keyspace: shop}
            exp_annotations:
              summary: Keyspace shop is at its cap.
              runbook_url: https://github.com/keelstate/keelstate/blob/main/docs/operations.md#keyspace-at-its-cap
