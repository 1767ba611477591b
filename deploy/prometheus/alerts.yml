# Alerts for seqsvr. Use one scrape job per cluster, with "seqsvr" in its name.
groups:
  - name: seqsvr
    rules:
      # The other critical rules need a metric from a running node. These three do not.
      # A Set counts as retired if the stores that answer export their Set map, and none of them lists that Set.
      # The machines of a retired Set are left out, unless they have also been in a current Set.
      # So are the members of a pool, which come and go.
      - alert: SeqsvrDown
        expr: |
          avg by (job) (
            up{job=~".*seqsvr.*",pool=""} unless on (job, instance) (
              last_over_time(seqsvr_health_problems[7d]) and on (job) seqsvr_store_set_map_member
              unless on (job, instance) (
                last_over_time(seqsvr_health_problems[7d]) and on (job, set) seqsvr_store_set_map_member
              )
            )
          ) <= 0.5
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Half or more of the nodes of {{ $labels.job }} cannot be scraped"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrdown

      # A dead node's Set is the one that it last reported, so targets need no label.
      - alert: SeqsvrSetDown
        expr: |
          max by (job, set) (
            group by (job, instance, set) (last_over_time(seqsvr_health_problems[7d]))
            * on (job, instance) group_left () max by (job, instance) (up)
          ) == 0
          and on (job) max by (job) (up) == 1
          unless on (job, set) (
            last_over_time(seqsvr_health_problems[7d]) and on (job) seqsvr_store_set_map_member
            unless on (job, set) seqsvr_store_set_map_member
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of Set {{ $labels.set }} can be scraped"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrsetdown

      - alert: SeqsvrAbsent
        expr: |
          group by (job) (last_over_time(up{job=~".*seqsvr.*"}[1d])) unless on (job) up
          or absent_over_time(up{job=~".*seqsvr.*"}[1d])
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus has no seqsvr targets{{ with $labels.job }} in {{ . }}{{ end }}"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrabsent

      - alert: SeqsvrQuorumLost
        expr: |
          max by (job, set) (seqsvr_health_problem{kind=~"no_quorum|no_leader"})
          unless on (job, set) (seqsvr_health_problems and on (job, instance) seqsvr_store_leader == 1)
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "Set {{ $labels.set }} has no quorum"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrquorumlost

      - alert: SeqsvrLeaseExpired
        expr: seqsvr_alloc_lease_remaining_seconds <= 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "AllocSvr {{ $labels.instance }} has no lease"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrleaseexpired

      - alert: SeqsvrTargetDown
        expr: up{job=~".*seqsvr.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrtargetdown

      - alert: SeqsvrStoreUnreachable
        expr: max by (job, set, node_id) (seqsvr_health_problem{kind="store_unreachable"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Store {{ $labels.node_id }} of Set {{ $labels.set }} is unreachable"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrstoreunreachable

      - alert: SeqsvrOverloaded
        expr: |
          seqsvr_queue_delay_seconds > 0.05
          or seqsvr_queue_delay_seconds and on (job, instance) rate(seqsvr_overload_refusals_total[1m]) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} is overloaded
            {{- range printf "topk(1, rate(seqsvr_overload_refusals_total{instance=%q}[5m]) > 0)" $labels.instance | query }}
            by {{ .Labels.class }} load{{ with .Labels.user }} of user {{ . }}{{ end }}
            {{- end }}; seqctl status says what to do
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvroverloaded

      - alert: SeqsvrDiskStalled
        expr: max by (job, set, node_id) (seqsvr_health_problem{kind="disk_stalled"})
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "Store {{ $labels.node_id }} of Set {{ $labels.set }} cannot write"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrdiskstalled

      - alert: SeqsvrDiskSlow
        expr: histogram_quantile(0.5, rate(seqsvr_store_log_sync_seconds_bucket[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Most writes to the Raft log of {{ $labels.instance }} take over 50 ms"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrdiskslow

      - alert: SeqsvrPeerRoundTripHigh
        expr: seqsvr_store_peer_round_trip_seconds > 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The round trip from {{ $labels.instance }} to {{ $labels.peer }} is above 200 ms"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrpeerroundtriphigh

      - alert: SeqsvrFrequentElections
        expr: increase(seqsvr_store_elections_total[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has voted in more than 5 elections within 15 minutes"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrfrequentelections

      - alert: SeqsvrAllocLost
        expr: max by (job, set, node_id) (seqsvr_health_problem{kind="alloc_lost"})
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "AllocSvr {{ $labels.node_id }} is lost"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvralloclost

      - alert: SeqsvrArenaFull
        expr: max by (job, set, node_id) (seqsvr_health_problem{kind="arena_full"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The arena of {{ $labels.node_id }} is full"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrarenafull

      - alert: SeqsvrArenaDeleted
        expr: max by (job, set, node_id) (seqsvr_health_problem{kind="arena_deleted"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The arena file of {{ $labels.node_id }} was deleted"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrarenadeleted

      - alert: SeqsvrRequestWindowShort
        expr: max by (job, set, node_id) (seqsvr_health_problem{kind="request_window_short"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The deduplication window of {{ or $labels.node_id $labels.set }} is shorter than configured"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrrequestwindowshort

      - alert: SeqsvrCertificateExpiring
        expr: seqsvr_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within 14 days"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrcertificateexpiring

      - alert: SeqsvrBackupOutdated
        expr: max by (job, set) (seqsvr_health_problem{kind="backup_outdated"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No backup covers Set {{ $labels.set }}"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrbackupoutdated

      - alert: SeqsvrBackupFailing
        expr: |
          increase(seqsvr_store_backup_failures_total[5m]) > 0
          or seqsvr_store_backup_age_seconds > 2 * seqsvr_store_backup_interval_seconds + 60
        for: 6m
        labels: {severity: warning}
        annotations:
          summary: "Backups of {{ $labels.instance }} fail or are overdue"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrbackupfailing

      - alert: SeqsvrHighErrorRate
        expr: |
          sum by (job) (
            rate(seqsvr_requests_total{code=~"lease_expired|not_ready|unknown_result|unavailable|exhausted"}[5m])
            or rate(seqsvr_requests_total{code="busy",protocol!="frames"}[5m])
          ) / sum by (job) (rate(seqsvr_requests_total[5m])) > 0.01
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "More than 1% of requests fail"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrhigherrorrate

      - alert: SeqsvrHighLatency
        expr: histogram_quantile(0.99, sum by (job, le) (rate(seqsvr_request_duration_seconds_bucket{operation="alloc"}[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 latency of allocations is above 100 ms"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrhighlatency

      - alert: SeqsvrProblem
        expr: |
          max by (job, set, kind, node_id, severity) (seqsvr_health_problem{
            kind!~"no_quorum|no_leader|store_unreachable|overloaded|disk_stalled|disk_slow|alloc_lost|arena_full|arena_deleted|request_window_short|certificate_expiring|ca_expiring|backup_failing|backup_overdue|backup_outdated"
          })
        for: 2m
        annotations:
          summary: "Set {{ $labels.set }} reports {{ $labels.kind }}"
          runbook_url: https://github.com/seqsvr/seqsvr/blob/main/docs/operate/monitoring.md#seqsvrproblem
