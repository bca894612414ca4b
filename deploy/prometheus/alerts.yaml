# Alerts for Prometheus. Each one says what to look at first. test/compat/clients/test_prometheus.py provokes each alert, and checks that it fires.
# The alerts find the nodes by the name of their job, which must contain "coracle", as in prometheus.yaml.
# A restart resets the `for` of an alert about one node, and a scrape can't tell a lost node from one that is cut off. So restarts have an alert of
# their own, and no alert suggests a recovery.
groups:
  - name: coracle
    rules:
      - alert: CoracleMemberDown
        expr: up{job=~".*coracle.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is down or unreachable."
          description: "The cluster serves as long as a majority of its members is up. Look at the node's process and the end of its log."

      - alert: CoracleMemberRestarts
        expr: changes(process_start_time_seconds{job=~".*coracle.*"}[1h]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times within an hour."
          description: "Look at its log before each start, and at the kernel's log for a lack of memory. Restarts can hide this member's other alerts."

      # A pod that doesn't run has no target, so it doesn't count as down. Usually the other members report it as unreachable.
      - alert: CoracleNoMembers
        expr: group by (job) (last_over_time(up{job=~".*coracle.*"}[1d])) unless on (job) up
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus no longer finds any member of {{ $labels.job }}."
          description: "Check that the pods or machines exist. If you have deleted the cluster or renamed its job, this alert resolves after a day."

      - alert: CoracleMajorityLost
        expr: sum by (job) (up{job=~".*coracle.*"}) <= count by (job) (up{job=~".*coracle.*"}) / 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus reaches only {{ $value }} members of {{ $labels.job }}, which is no majority."
          description: "Run `coracle doctor` with all endpoints. See 'A quorum is lost' in docs/guides/lost-quorum.md."

      - alert: CoracleNoLeader
        expr: etcd_server_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader, and can't serve writes."
          description: "Either a majority is down, or only this member is cut off. `coracle doctor` shows which, if you give it the endpoints of all members."

      - alert: CoracleSplit
        expr: coracle_split == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has met another fork of its cluster."
          description: "Each side may have writes that the other lacks. See 'The cluster has split' in docs/guides/troubleshooting.md."

      # This compares positions in the log, which neither a restart nor a new leader improves. It also covers learners and witnesses.
      - alert: CoracleMemberBehind
        expr: >
          etcd_server_proposals_applied_total{job=~".*coracle.*"}
          < on (job) group_left max by (job) (etcd_server_proposals_committed_total offset 2m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks writes that the cluster committed more than two minutes ago."
          description: "It is stuck, cut off, or too slow to catch up. `coracle doctor` and the member's log say more."

      - alert: CoraclePeerUnreachable
        expr: coracle_peer_reachable == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no connection to the member {{ $labels.To }}."
          description: "If that member is up, look at the network between their RPC ports."

      - alert: CoracleManyLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value | humanize }} leader changes in 15 minutes."
          description: "Slow disks, busy CPUs and bad networks cause this. Other alerts that fire show which one it is. Each change delays requests."

      - alert: CoracleRequestsFail
        expr: >
          sum without (grpc_code) (rate(grpc_server_handled_total{grpc_code=~"Unknown|DeadlineExceeded|ResourceExhausted|Internal|Unavailable|DataLoss"}[5m]))
          > 0.05 * sum without (grpc_code) (rate(grpc_server_handled_total[5m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "More than 5 % of the calls of {{ $labels.grpc_method }} fail on {{ $labels.instance }}."
          description: "Look at the codes in grpc_server_handled_total. ResourceExhausted means a quota or a limit, Unavailable means no leader."

      - alert: CoracleRequestsSlow
        expr: >
          histogram_quantile(0.99, rate(grpc_server_handling_seconds_bucket{grpc_type="unary", grpc_method!~"Lock|Campaign"}[5m])) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The p99 latency of {{ $labels.grpc_method }} is {{ $value | humanizeDuration }} on {{ $labels.instance }}."
          description: "Look for slow disks and networks first, then for large ranges and transactions."

      - alert: CoraclePeersSlow
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket[5m])) > 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} waits {{ $value | humanizeDuration }} for responses from the member {{ $labels.To }}."
          description: "The network between them is slow, or that member is busy."

      - alert: CoracleDiskSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Writing to the log takes {{ $value | humanizeDuration }} on {{ $labels.instance }}."
          description: "Every write waits for the disks of a majority. If this time gets close to the election timeout, it causes leader elections."

      - alert: CoracleDiskHangs
        expr: coracle_log_write_age_seconds > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} hasn't finished a write for {{ $value | humanizeDuration }}."
          description: "Writes continue only while the disks of a majority work. Look at the storage and the kernel's log."

      - alert: CoracleMemberSlow
        expr: max by (job, member, cause) (max_over_time(coracle_member_slow_seconds[1m])) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} is much slower than the other members ({{ $labels.cause }}: {{ $value | humanizeDuration }})."
          description: "Leadership and clients move away from it, unless a quorum needs it or avoid_slow_members is off. `coracle doctor` says what was done."

      - alert: CoracleMemberUnavailable
        expr: coracle_unavailable == 1 and etcd_server_has_leader == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects requests, although it knows a leader."
          description: "It is too far behind the leader, or cut off from it. Clients that have other endpoints use those. `coracle doctor` says more."

      - alert: CoracleQuotaNearlyReached
        expr: etcd_mvcc_db_total_size_in_bytes - coracle_store_history_bytes > 0.8 * etcd_server_quota_backend_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The live keys of {{ $labels.instance }} take {{ $value | humanize1024 }}B, more than 80 % of its quota."
          description: "At the quota, puts are rejected. Delete keys, or raise --quota-bytes."

      - alert: CoracleQuotaReachedSoon
        expr: >
          predict_linear((etcd_mvcc_db_total_size_in_bytes - coracle_store_history_bytes)[1h:1m], 4 * 3600) > etcd_server_quota_backend_bytes
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "At the current rate, {{ $labels.instance }} will reach its quota within four hours."
          description: "Find out which client adds the keys. History that can be compacted doesn't count."

      - alert: CoraclePrefixQuotaNearlyReached
        expr: coracle_prefix_quota_fullest_ratio >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A prefix has used {{ $value | humanizePercentage }} of its quota, according to {{ $labels.instance }}."
          description: "`coracle quota list` names it. At the limit, new keys below this prefix are rejected. Delete keys, or raise the limit."

      - alert: CoraclePrefixQuotaRejects
        expr: increase(coracle_prefix_quota_rejections_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A prefix quota keeps rejecting writes, according to {{ $labels.instance }}."
          description: "`coracle quota list` shows which prefix is full. Writes to other prefixes continue."

      # A full quota, memory or disk has its own alert.
      - alert: CoracleClientsRejected
        expr: increase(coracle_over_budget_total{budget!~"quota|prefix_quota|memory_full|disk_full"}[5m]) > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps rejecting clients at the limit `{{ $labels.budget }}`."
          description: "`coracle doctor` and the member's log name the client, and the setting to change."

      - alert: CoracleMemoryLow
        expr: coracle_memory_used_bytes > 0.6 * coracle_memory_limit_bytes
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanize1024 }}B, more than 60 % of its memory."
          description: "Hardly any history is kept at 65 %, and new keys are rejected at 75 %. Delete keys, compact more often, or give the member more memory."

      - alert: CoracleMemoryFull
        expr: coracle_memory_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The memory of {{ $labels.instance }} is full."
          description: "If the quorum needs this member, new keys are rejected. Otherwise it gets slow once the data doesn't fit. See 'Memory is full' in docs/guides/troubleshooting.md."

      - alert: CoracleMemoryOverflow
        expr: coracle_memory_overflow_bytes > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps {{ $value | humanize1024 }}B on its disk, because memory is short."
          description: "Nothing is lost, but the member is much slower. See 'Memory is full' in docs/guides/troubleshooting.md."

      - alert: CoracleAlarm
        expr: coracle_alarms > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports the alarm {{ $labels.type }}."
          description: "NOSPACE: the quota was exceeded or a disk is full, and puts are rejected. CORRUPT: members differ, and all changes are rejected. See docs/guides/troubleshooting.md."

      - alert: CoracleMemberRecovering
        expr: coracle_raft_recovering == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost some or all of its data, and hasn't caught up."
          description: "This member doesn't count toward a quorum until it has received the missing data from the others. Its log names the members that it waits for."

      - alert: CoracleCertificateExpires
        expr: coracle_certificate_days_left < 14
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.port }} on {{ $labels.instance }} expires in {{ $value | humanize }} days."
          description: "Replace the certificate and its key. No restart is needed. If you have done that, the node's log says why it rejected the new files."

      - alert: CoracleFilesCorrupt
        expr: sum without (file) (coracle_corruptions_found_total) > coracle_corruptions_repaired_total
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "Files of {{ $labels.instance }} are corrupt, and haven't been repaired."
          description: "The other members have the missing data: make sure that this member can reach them. Then check the disk, which may be failing."

      - alert: CoracleFilesMissing
        expr: coracle_files_missing == 1
        labels: {severity: critical}
        annotations:
          summary: "Files of {{ $labels.instance }} were deleted or replaced."
          description: "The data is still in memory: run `coracle backup FILE` before any node stops. Then see docs/guides/troubleshooting.md."

      # Every member reports on archives and backups, and the worst report counts. The cluster tracks them until
      # `coracle archive forget`. An archiver that restarts in a loop may catch up each time, so the third lapse within an hour counts, too.
      - alert: CoracleArchiveBehind
        expr: max by (job, target) (coracle_archive_target_behind == 1 or changes(coracle_archive_target_behind[1h]) > 4)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The archive {{ $labels.target }} lacks the recent changes of {{ $labels.job }}, or keeps falling behind."
          description: "Its archiver isn't running, keeps restarting, or can't write: look at its log. If the archive is no longer in use, run `coracle archive forget`."

      - alert: CoracleArchiveProblem
        expr: max by (job, target) (coracle_archive_target_problem == 1 or changes(coracle_archive_target_problem[1h]) > 4)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "An archiver reports a problem with the archive {{ $labels.target }}: a restore may fail."
          description: "`coracle archive list` shows what the archiver reported."

      - alert: CoracleArchiveNotMonitored
        expr: max by (job) (coracle_archive_targets_overflowed) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has more archives than it can track."
          description: "Run `coracle archive forget` for those in `coracle archive list` that are no longer in use."

      - alert: CoracleRestoreDrillFailed
        expr: min by (job, target) (coracle_archive_drill_passed) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The last restore drill of the archive {{ $labels.target }} failed."
          description: "`coracle archive list` shows why. The alert resolves when `coracle archive check --restore` passes."

      - alert: CoracleRestoreDrillOverdue
        expr: max by (job, target) (coracle_archive_drill_age_seconds) >= 15 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last restore drill of the archive {{ $labels.target }} was {{ $value | humanizeDuration }} ago."
          description: "Check the timer that runs `coracle archive check --restore`. An age of +Inf means that a member's clock is or was wrong."

      - alert: CoracleBackupOverdue
        expr: max by (job) (coracle_backup_age_seconds) >= 2 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old."
          description: "Check the timer that runs `coracle backup`. If you rely on an archive instead, run `coracle archive forget --last-backup`."
