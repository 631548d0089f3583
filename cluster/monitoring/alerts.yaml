# Prometheus alerting rules: add `rule_files: [alerts.yaml]`. docs/operate/monitoring.md lists the action for each alert.
groups:
  - name: ringmaster
    rules:
      - alert: RingmasterFilesCannotBeRead
        expr: max(ringmaster_repairs_pending{copies="0"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} files cannot be read: no running file server has a valid copy"

      # Expects the scrape job to be called "ringmaster".
      - alert: RingmasterProcessIsDown
        expr: up{job="ringmaster"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"

      # While all nodes are down the series does not exist, and its sum is empty rather than 0.
      - alert: RingmasterHasNoLeader
        expr: sum(ringmaster_raft_is_leader) == 0 or absent(ringmaster_raft_is_leader)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The directory has no leader: writes are unavailable"

      - alert: RingmasterDirectoryIsFull
        expr: max(ringmaster_directory_full) > 0
        labels: {severity: critical}
        annotations:
          summary: "The disks of most directory nodes are full: only deletions are accepted"

      - alert: RingmasterSafeMode
        expr: max(ringmaster_safe_mode) > 0
        labels: {severity: critical}
        annotations:
          summary: "Safe mode is on: no stored data is deleted until an operator has checked the cause"

      - alert: RingmasterCopiesAreMissingForLong
        expr: max(ringmaster_repair_oldest_age_seconds) > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A file has been under-replicated for {{ $value | humanizeDuration }}"

      - alert: RingmasterFilesAreEndangered
        expr: max(max_over_time(ringmaster_endangered_files[5m])) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} files are on fewer disks, machines or zones than the policy requires"

      - alert: RingmasterHealthIsUnknown
        expr: min(ringmaster_health_measuring) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "No directory node has a current count of the copies of all files"

      - alert: RingmasterDiskGoesBad
        expr: sum(increase(ringmaster_damaged_copies_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Damaged copies were found within the last hour"

      - alert: RingmasterPackSegmentIsDamaged
        expr: ringmaster_fileserver_damaged_segments > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has pack segments that are missing or cannot be read"

      - alert: RingmasterFileServerCannotWrite
        expr: max by (server_id, reason) (ringmaster_fileserver_cannot_write) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "File server {{ $labels.server_id }} does not accept writes: {{ $labels.reason }}"

      - alert: RingmasterNodeIsGone
        expr: max(ringmaster_raft_members_unreachable) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} directory nodes are unreachable"

      - alert: RingmasterNodeWentBack
        expr: max(ringmaster_raft_members_went_back) > 0
        labels: {severity: warning}
        annotations:
          summary: "The disk of a directory node was rolled back and lost acknowledged entries: the node does not participate"

      - alert: RingmasterReplicasDisagree
        expr: max(ringmaster_replicas_disagree) > 0 or max(increase(ringmaster_replica_disagreements_total[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: "Directory nodes have, or recently had, different states at the same log entry"

      - alert: RingmasterStateIsDamaged
        expr: ringmaster_state_damaged > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} serves no requests until its state is rebuilt from another node"

      - alert: RingmasterNodeLags
        expr: ringmaster_raft_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} log entries behind"

      - alert: RingmasterNodeDiskIsNearlyFull
        expr: ringmaster_node_disk_free_bytes < 2 * ringmaster_node_disk_floor_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left on the disk of its data directory"

      - alert: RingmasterLogDiskIsSlow
        expr: histogram_quantile(0.5, sum by (instance, le) (rate(ringmaster_raft_sync_seconds_bucket[5m]))) > 0.2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The median Raft log sync on {{ $labels.instance }} takes {{ $value | humanizeDuration }}"

      - alert: RingmasterCertificateRunsOut
        expr: min by (instance) (ringmaster_tls_certificate_days) < 14
        labels: {severity: warning}
        annotations:
          summary: "The user-facing TLS certificate of {{ $labels.instance }} expires in {{ $value }} days"

      - alert: RingmasterCertificateIsRefused
        expr: max by (instance) (ringmaster_tls_certificate_refused) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use its new TLS certificate and still serves the previous one"

      - alert: RingmasterTurnsRequestsAway
        expr: sum by (instance) (rate(ringmaster_requests_shed_total[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is overloaded and is rejecting requests"
