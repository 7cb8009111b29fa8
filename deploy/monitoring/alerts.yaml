# Prometheus alert rules for Skein. Give each cluster its own scrape job, with "skein" in its name.
# Each runbook_url is a path in Skein's repository. To make them clickable, put its address in front.
groups:
  - name: skein-availability
    rules:
      - alert: SkeinMemberDown
        expr: up{job=~".*skein.*"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Prometheus cannot reach {{ $labels.instance }}.
          description: Start the member, or replace it if its data is lost.
          runbook_url: docs/guides/runbook.md#one-member-is-down
      - alert: SkeinNoLeader
        expr: etcd_server_has_leader{job=~".*skein.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no leader, and refuses writes."
          description: Check that a majority of the members is running and can reach this one.
          runbook_url: docs/guides/runbook.md#the-quorum-is-lost
      - alert: SkeinRefusingRequests
        expr: skein_server_refusing{job=~".*skein.*"} == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses requests: {{ $labels.reason }}."
          description: The member's /health and its log give the cause and the remedy.
          runbook_url: docs/guides/runbook.md#requests-fail
      - alert: SkeinMajorityDown
        # Read replicas do not vote, so the cluster serves without them.
        expr: avg by (job) (up{job=~".*skein.*", job!~"skein-read-replicas.*"}) <= 0.5
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Half or more of the members of {{ $labels.job }} are down.
          description: Start them. If they are lost, restore the cluster from a backup.
          runbook_url: docs/guides/runbook.md#the-quorum-is-lost
      - alert: SkeinClusterMissing
        # Service discovery drops the targets of deleted pods, so the rules above see nothing.
        expr: |
          count by (job) (last_over_time(up{job=~".*skein.*", job!~"skein-read-replicas.*"}[1d]))
            unless count by (job) (up)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Prometheus finds no member of {{ $labels.job }} any more.
          description: Check the pods and the service discovery. If the cluster was retired, silence this for a day.
          runbook_url: docs/guides/runbook.md#the-quorum-is-lost
      - alert: SkeinFrequentElections
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".*skein.*"}[30m])) > 5
        labels: { severity: warning }
        annotations:
          summary: The leader of {{ $labels.job }} keeps changing.
          description: Look for slow disks, CPU throttling and packet loss.
          runbook_url: docs/guides/runbook.md#the-cluster-is-slow-or-the-leader-changes-often
      - alert: SkeinRequestsFailing
        expr: |
          sum by (job, instance) (rate(grpc_server_handled_total{job=~".*skein.*", grpc_type="unary", grpc_code=~"Unavailable|DeadlineExceeded|Internal|DataLoss"}[5m]))
            > 0.02 * sum by (job, instance) (rate(grpc_server_started_total{job=~".*skein.*", grpc_type="unary"}[5m]))
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than 2% of the requests to {{ $labels.instance }} fail.
          description: Run skeinctl top to see slow requests and their clients.
          runbook_url: docs/guides/runbook.md#requests-fail

  - name: skein-resources
    rules:
      - alert: SkeinQuotaNearlyFull
        expr: etcd_mvcc_db_total_size_in_bytes{job=~".*skein.*"} / (etcd_server_quota_backend_bytes > 0) > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota."
          description: Compact and defragment, or raise --quota-backend-bytes. At 100%, writes stop.
          runbook_url: docs/guides/runbook.md#the-database-is-full
      - alert: SkeinPrefixQuotaExceeded
        # Each compaction can end the refusals for a moment, which must not end the alert.
        expr: max by (job, prefix) (max_over_time(skein_prefix_quota_exceeded{job=~".*skein.*"}[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} refuses puts to {{ $labels.prefix }}, which takes too much of the quota."
          description: Stop the program that writes there, and run skeinctl doctor.
          runbook_url: docs/guides/runbook.md#the-database-is-full
      - alert: SkeinAlarmActive
        expr: max by (job, alarm_type) (etcd_debugging_server_alarms{job=~".*skein.*"}) > 0
        labels: { severity: critical }
        annotations:
          summary: The alarm {{ $labels.alarm_type }} is active in {{ $labels.job }}, and writes are refused.
          description: For NOSPACE, compact, defragment and disarm. For CORRUPT, replace the member.
          runbook_url: docs/guides/runbook.md#runbook
      - alert: SkeinMemberDamaged
        # A repair at the start is counted before the first scrape.
        expr: |
          (skein_self_repairs_total > 0 unless skein_self_repairs_total == skein_self_repairs_total offset 1h)
            or increase(skein_scrub_failures_total[1h]) > 0
            or (skein_shard_repairs_total > 0 unless skein_shard_repairs_total == skein_shard_repairs_total offset 1h)
            or skein_shard_damaged_files > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has found damaged data."
          description: Its log says whether it has repaired itself. Check its disk and memory.
          runbook_url: docs/guides/corruption.md#what-is-repaired
      - alert: SkeinDatabaseInDoubt
        expr: skein_database_in_doubt == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has probably lost keys."
          description: Run skeinutl recover on the copy {{ $labels.copy }}. To dismiss the doubt, move that copy away.
          runbook_url: docs/reference/data-directory.md#a-database-in-doubt
      - alert: SkeinKeyReloadFailed
        expr: skein_encryption_reload_failed == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} could not reload its encryption keys, so its next start may fail."
          description: Do not restart it. Put the earlier keys back, and send it SIGHUP. Its log has the cause.
          runbook_url: docs/guides/encryption.md#rotate-the-key
      - alert: SkeinSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*skein.*"}[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Syncs take {{ $value | humanizeDuration }} on {{ $labels.instance }}.
          description: Give the member a faster disk, or one that it does not share.
          runbook_url: docs/guides/runbook.md#the-cluster-is-slow-or-the-leader-changes-often
      - alert: SkeinEventLoopBlocked
        expr: skein_event_loop_delay_p999_seconds > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} stalls for longer than a heartbeat interval."
          description: Check its CPU limit, and whether the machine swaps.
          runbook_url: docs/guides/runbook.md#the-cluster-is-slow-or-the-leader-changes-often
      - alert: SkeinMemoryNearLimit
        expr: process_resident_memory_bytes / skein_memory_limit_bytes > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit."
          description: Raise the limit. The key index grows with the number of keys and revisions.
          runbook_url: docs/guides/tuning.md#memory
      - alert: SkeinWatchersLagging
        expr: min_over_time(etcd_debugging_mvcc_slow_watcher_total{job=~".*skein.*"}[10m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Watchers of {{ $labels.instance }} do not keep up.
          description: Run skeinctl top to see their clients.
          runbook_url: docs/guides/monitoring.md#find-out-who-is-using-what

  - name: skein-security
    rules:
      - alert: SkeinFailedLogins
        expr: sum by (job) (increase(skein_auth_failed_logins_total[5m])) > 10
        labels: { severity: warning }
        annotations:
          summary: Logins to {{ $labels.job }} keep failing.
          description: A client has an old password, or is guessing. The audit log has its address.
          runbook_url: docs/guides/users.md#errors
      - alert: SkeinCertificateExpiresSoon
        expr: skein_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.file }} on {{ $labels.instance }} expires within 14 days."
          description: Replace the file. The member reloads it without a restart.
          runbook_url: docs/guides/secure-cluster.md#rotate-certificates
      - alert: SkeinCertificateExpiresNow
        expr: skein_tls_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.file }} on {{ $labels.instance }} expires within 2 days."
          description: Replace the file. After it expires, new connections fail.
          runbook_url: docs/guides/secure-cluster.md#rotate-certificates
      - alert: SkeinCertificateReloadFailed
        expr: increase(skein_tls_reload_failures_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} ignored an invalid certificate file."
          description: The log names the file. Fix it before the next restart, which would fail.
          runbook_url: docs/guides/secure-cluster.md#rotate-certificates
      - alert: SkeinAuditRecordsLost
        expr: increase(skein_audit_dropped_records_total[15m]) > 0 or increase(skein_audit_write_errors_total[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: The audit log of {{ $labels.instance }} is incomplete.
          description: Check the disk or the reader of --audit-log.
          runbook_url: docs/guides/audit.md#lost-records

  # For `skein backup --metrics-addr`. Name its job "backup" or "backup/NAME", without "skein".
  - name: skein-backup
    rules:
      - alert: SkeinBackupNeverRan
        # The other rules need the process's metrics, and one that fails at its start has none.
        expr: |
          max by (job) (up{job=~"backup(/.*)?"}) == 0
            unless max by (job) (last_over_time(skein_backup_last_success_timestamp_seconds[7d]))
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has never run, or not for a week."
          description: Start skein backup with --metrics-addr. If it exits, its log gives the reason.
          runbook_url: docs/guides/backup-restore.md#back-up-continuously
      - alert: SkeinBackupTooOld
        # The range keeps the alert working while the backup process is down.
        # A time in the future comes from a wrong clock, and counts as 0.
        expr: |
          time() - max by (job) (
            last_over_time(skein_backup_last_success_timestamp_seconds[7d])
              * (last_over_time(skein_backup_last_success_timestamp_seconds[7d]) < bool time() + 120)
          )
            > max by (job) (last_over_time(skein_backup_age_limit_seconds[7d]))
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no recent backup."
          description: Check that skein backup runs. Its /health and its log give the reason.
          runbook_url: docs/guides/backup-restore.md#check-the-backups
      - alert: SkeinBackupUnhealthy
        expr: skein_backup_healthy == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} stores no changes, or cannot be restored."
          description: Its /health and its log give the reason.
          runbook_url: docs/guides/backup-restore.md#check-the-backups
      - alert: SkeinBackupSnapshotOverdue
        expr: time() - (skein_backup_last_snapshot_timestamp_seconds > 0) > 2 * skein_backup_snapshot_interval_seconds
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The last snapshot of {{ $labels.job }} is {{ $value | humanizeDuration }} old.
          description: Restores get slower, and old backups are not deleted. The log gives the reason.
          runbook_url: docs/guides/backup-restore.md#outages-and-damage
      - alert: SkeinBackupFailing
        expr: increase(skein_backup_failures_total[5m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The operation "{{ $labels.operation }}" of {{ $labels.job }} keeps failing.
          description: Check the target, the endpoints and the login. The log has the errors.
          runbook_url: docs/guides/backup-restore.md#outages-and-damage
      - alert: SkeinBackupGap
        # A gap that is found at the start is counted before the first scrape.
        expr: skein_backup_gaps_total > 0 unless skein_backup_gaps_total == skein_backup_gaps_total offset 1h
        labels: { severity: warning }
        annotations:
          summary: Some revisions cannot be restored from {{ $labels.job }}.
          description: skeinutl backup list shows them. Check that the cluster has not started empty. Raise --max-wals to bridge longer outages.
          runbook_url: docs/guides/backup-restore.md#outages-and-damage
  # Give the targets of all clusters of one federation the same label "federation". A Prometheus
  # that scrapes only one federation needs none.
  - name: skein-federation
    rules:
      - alert: SkeinStandbyLagging
        # A standby that is a minute behind does not take over by itself.
        expr: max by (federation, standby) (skein_federation_lag_seconds and on (job, instance) (skein_federation_is_primary == 1 and etcd_server_is_leader == 1)) > 30
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The standby {{ $labels.standby }} is {{ $value | humanizeDuration }} behind.
          description: A fail-over would lose those writes. Check the standby and the link to it.
          runbook_url: docs/guides/standbys.md#monitor
      - alert: SkeinFederationNotServing
        expr: max by (federation, job) (skein_federation_serving) == 0 unless max by (federation, job) (skein_federation_seeding) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no primary, or is a primary without its lease."
          description: skeinctl federation status gives the reason. If the primary is lost, promote a standby.
          runbook_url: docs/guides/standbys.md#fail-over-manually
      - alert: SkeinSeveralPrimaries
        expr: count by (federation) (max by (federation, job) (skein_federation_is_primary * skein_federation_serving) == 1) > 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} clusters accept writes as the primary."
          description: Stop the one with the lower epoch, or rejoin it. Its new writes will be lost.
          runbook_url: docs/guides/standbys.md#bring-the-old-primary-back
      - alert: SkeinEpochChanged
        expr: max by (federation) (skein_federation_epoch) > (max by (federation) (skein_federation_epoch offset 15m) > 0)
        labels: { severity: warning }
        annotations:
          summary: Another cluster has become the primary, in epoch {{ $value }}.
          description: Unless this was a planned switch-over, bring the old primary back as a standby.
          runbook_url: docs/guides/standbys.md#bring-the-old-primary-back
      - alert: SkeinEpochBehind
        expr: max by (federation, job) (skein_federation_epoch > 0) < on (federation) group_left max by (federation) (skein_federation_epoch)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has not followed the last promotion."
          description: Run skeinctl federation rejoin at it, with the URLs of the primary.
          runbook_url: docs/guides/standbys.md#bring-the-old-primary-back
      - alert: SkeinSynchronousStandbyInactive
        expr: max by (federation, job) (skein_federation_is_primary * skein_federation_synchronous_wanted) > max by (federation, job) (skein_federation_synchronous_active)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} is not protected by its synchronous standby."
          description: A fail-over could lose writes, and is not automatic. Check the standby.
          runbook_url: docs/guides/standbys.md#choose-a-mode
      - alert: SkeinFederationProblem
        expr: skein_federation_has_problem == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot follow the primary, take over or reach the witness."
          description: skeinctl federation status at this member names the problem.
          runbook_url: docs/guides/standbys.md#monitor
      - alert: SkeinWritesLost
        expr: max by (federation, job) (skein_federation_divergence_reports) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} may have lost writes in a fail-over."
          description: Read them with skeinctl federation divergence. Then delete the report files.
          runbook_url: docs/guides/standbys.md#bring-the-old-primary-back
  # A member that is cut off takes all shards for lost, so only members with a leader count.
  - name: skein-shards
    rules:
      - alert: SkeinShardWithoutLeader
        expr: max by (job) (skein_shards_without_leader and on (job, instance) etcd_server_has_leader == 1) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} shards of {{ $labels.job }} have no leader."
          description: Writes to their keys fail. skeinctl shard status names the missing members. Start those.
          runbook_url: docs/guides/shards.md#failures
      - alert: SkeinShardUnderReplicated
        expr: max by (job) (skein_shards_under_replicated and on (job, instance) etcd_server_has_leader == 1) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} shards of {{ $labels.job }} have too few replicas."
          description: Another failure can stop them. skeinctl shard status names the missing members. Start or replace those.
          runbook_url: docs/guides/shards.md#failures
