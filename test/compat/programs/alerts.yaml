# For `promtool test rules`: the alerts whose cause the scenario cannot produce in its time.
rule_files: [../../../deploy/monitoring/alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="backup/default/Skein"}', values: 0x30 }
      # It has run before.
      - { series: 'up{job="backup"}', values: 1 0x29 }
      - { series: 'skein_backup_last_success_timestamp_seconds{job="backup"}', values: 1 stale }
      # It runs, but has stored nothing.
      - { series: 'up{job="backup/empty"}', values: 1x30 }
      - { series: 'skein_backup_last_success_timestamp_seconds{job="backup/empty"}', values: 0x30 }
      - { series: 'skein_backup_age_limit_seconds{job="backup/empty"}', values: 120x30 }
      - { series: 'skein_encryption_reload_failed{job="skein"}', values: 1x30 }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="SkeinBackupNeverRan", job="backup/default/Skein"}', value: 1 }
          - { labels: '{alertname="SkeinBackupTooOld", job="backup/empty"}', value: 1 }
          - { labels: '{alertname="SkeinKeyReloadFailed", job="skein"}', value: 1 }
  # No backup is configured, and another product's is down.
  - interval: 1m
    input_series:
      - { series: 'up{job="skein"}', values: 1x30 }
      - { series: 'up{job="postgres-backup"}', values: 0x30 }
      - { series: 'skein_encryption_reload_failed{job="skein"}', values: 0x30 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 20m, exp_samples: [] }
