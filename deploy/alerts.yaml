# Rules for Prometheus, which reads /metrics of every node as the job "shoal": see docs/guides/monitoring.md. Each description names a
# command that helps.

groups:
  - name: shoal
    rules:
      - alert: ShoalNodeDown
        expr: up{job="shoal"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Start the node. `shoal status` at another node says whether the cluster survives a further failure."

      - alert: ShoalNotReady
        expr: shoal_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot take pushes"
          description: "`shoal status --check --url` with the address of this node tells why, and so does /readyz."

      - alert: ShoalNodeRemoved
        expr: shoal_removed == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} was removed from its cluster, but still runs"
          description: "`systemctl stop shoal` there. To use the machine again, empty its data directory, and start it with a token of `shoal join-token create`."

      - alert: ShoalSecondCluster
        expr: count(count by (id) (shoal_cluster_info)) > 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The nodes belong to {{ $value }} clusters"
          description: "A node probably started without its data, and created a cluster of its own: images pushed there are missing elsewhere. `shoal status --url` with the address of each node shows its cluster. Stop the single node, mount its volume, and start it."

      - alert: ShoalClocksApart
        expr: shoal_clock_difference_seconds > 20
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} differs by {{ $value }} s from the time of the cluster"
          description: "`timedatectl set-ntp true` there. If that clock is right, check those of the voters: their majority sets the time of the cluster."

      - alert: ShoalCertificateExpires
        expr: shoal_certificate_expiry_seconds - time() < 5 * 86400
        labels: { severity: critical }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "`shoal certificate show` there tells why it was not renewed. With --tls-cert, replace that file: the node loads it without a restart."

      - alert: ShoalCacheBypassed
        expr: increase(shoal_mirror_refusals_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} denies pulls as a mirror, so containerd goes to the other registry"
          description: "`shoal edge containerd verify` on that machine tells whether a login is missing. The node's log names the images."

      - alert: ShoalNeedsRestart
        expr: shoal_alive == 0
        labels: { severity: critical }
        annotations:
          summary: "An internal error stopped the metadata or a background task of {{ $labels.instance }}"
          description: "`systemctl restart shoal` there. The log has the error."

      # A node without a leader has its own alert, and an edge may be cut off for long.
      - alert: ShoalTaskFails
        expr: shoal_task_consecutive_failures > 0 unless on (instance) shoal_raft_ready == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Every run of the task {{ $labels.task }} fails on {{ $labels.instance }}"
          description: "`journalctl -u shoal | grep 'a background task failed'` there shows the reason."

      - alert: ShoalTakesNoWrites
        expr: shoal_raft_ready == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no quorum, so pushes and pulls by tag fail"
          description: "It hears no majority of the voters. `shoal status` tells which of them do not answer."

      - alert: ShoalFailing
        expr: max(shoal_health{state="failing"}) == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Pushes or pulls fail: the cluster has lost its majority, or blobs"
          description: "`shoal status` shows the cause, and which command helps."

      # For all kinds, so that none goes unreported. Some also have an alert of their own.
      - alert: ShoalProblem
        expr: max by (kind) (shoal_problems) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The cluster has a problem: {{ $labels.kind }}"
          description: "`shoal status` says since when, what it endangers, and which command helps."

      # Each full node counts all edges.
      - alert: ShoalEdgeProblem
        expr: sum by (kind) (max by (region, kind) (shoal_edge_problems)) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} edges have a problem: {{ $labels.kind }}"
          description: "`shoal edge list` names them, the worst first."

      - alert: ShoalVolumeFailed
        expr: shoal_blob_volume_failed == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} failed to write"
          description: "The node takes no more uploads until it is started again. `journalctl -k` there shows errors of the disk. Check it, then `systemctl restart shoal`."

      - alert: ShoalDiskFills
        expr: predict_linear(shoal_disk_free_bytes[6h], 86400) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full within a day, at the rate of the last hours"
          description: "`shoal gc run --empty-trash` frees the space of deleted images, which cannot be restored then. Or add a node with a token of `shoal join-token create`."

      - alert: ShoalCopiesMissing
        expr: max(shoal_blobs_with_too_few_copies) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} blobs have had too few copies for an hour"
          description: "`shoal status --watch` shows the time left until all copies are made. If the number does not fall, it shows which nodes are away."

      - alert: ShoalBlobsDamaged
        expr: shoal_blob_damaged_now > 0
        for: 1h
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} damaged or missing copies on {{ $labels.instance }} are not made again"
          description: "`shoal blob damaged` lists blobs without any good copy, and who needs them: push these again."

      - alert: ShoalErrors
        expr: >
          sum by (instance) (rate(shoal_http_requests_total{status=~"5.."}[5m]))
          / sum by (instance) (rate(shoal_http_requests_total[5m])) > 0.01
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} fails {{ $value | humanizePercentage }} of all requests"
          description: "`journalctl -u shoal` there has a line for each of them."

      - alert: ShoalFollowerLags
        expr: shoal_raft_followers_lag > 10000
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A node lacks {{ $value }} entries of the log"
          description: "`shoal status` shows which one: its disk or its link is too slow."

      - alert: ShoalDeliveryLate
        expr: shoal_replication_lag_seconds > 3600 or shoal_export_lag_seconds > 3600 or shoal_webhook_lag_seconds > 3600
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A replication, an export or a webhook is {{ $value | humanizeDuration }} behind"
          description: "`shoal job list` shows the jobs, `shoal job logs` why they fail."

      - alert: ShoalBackupOld
        expr: shoal_backup_age_seconds > 2 * shoal_backup_interval_seconds
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The newest backup is {{ $value | humanizeDuration }} old"
          description: "`shoal backup status` shows why there is no later one."

      - alert: ShoalBackupIncomplete
        expr: shoal_backup_missing_blobs > 0
        labels: { severity: warning }
        annotations:
          summary: "The newest backup lacks {{ $value }} blobs, because no node could read them"
          description: "`shoal blob damaged` lists them and who needs them. Push these again, then run `shoal job run backup`."

      - alert: ShoalBackupsNotPruned
        expr: shoal_backup_prune_failed > 0
        labels: { severity: warning }
        annotations:
          summary: "Old backups or their blobs could not be deleted, so the target keeps growing"
          description: "`shoal backup status` shows the reason."

      - alert: ShoalBucketFails
        expr: shoal_bucket_failing == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot use the bucket, so pulls of blobs that no disk has may fail"
          description: "`shoal bucket status` shows the cause. Pushes go on until the disks are full."

      # Each full node reports the same backup.
      - alert: ShoalBucketBackupOld
        expr: min(shoal_bucket_backup_age_seconds) > 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The metadata was not saved in the bucket for {{ $value | humanizeDuration }}"
          description: "A backup appears only after its blobs. `shoal bucket status` shows whether they wait, and `shoal job logs bucket-backup` other reasons."

      - alert: ShoalWrongBytes
        expr: shoal_exchange_quarantined_nodes > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has stopped asking {{ $value }} nodes for blobs, because they sent wrong bytes"
          description: "No client got any of them. `journalctl -u shoal` there names the nodes: check their disks and memory."

      - alert: ShoalAuditEntriesLost
        expr: increase(shoal_audit_entries_lost_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The audit log of {{ $labels.instance }} has gaps"
          description: "Its disk is full or too slow: `df -h` there shows the free space."
