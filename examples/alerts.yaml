# Alerts for Prometheus: name this file under rule_files in prometheus.yml. Give each cluster its own job,
# with raftline in its name.
groups:
  - name: raftline
    rules:
      - alert: RaftlineClusterDown
        # The first part finds a job of any name, or without targets, for a day after its last scrape.
        expr: >-
          (group by (job) (last_over_time(raftline_info[1d])) unless group by (job) (raftline_info))
          or max by (job) (up{job=~".*raftline.*"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'No node of {{ $labels.job }} can be scraped'
          description: Start the nodes, or repair the network between Prometheus and them.

      - alert: RaftlineNoLeader
        expr: max by (job) (raftline_has_leader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.job }} has no leader, so writes and linearizable reads fail'
          description: Run raftline status. A majority of the voters must run and reach each other.

      - alert: RaftlineCommitsStalled
        expr: max by (job) (raftline_stalled{kind="commit"}) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.job }} has a leader, but cannot commit writes'
          description: Run raftline status, which names the nodes that the leader waits for. Check their disks.

      - alert: RaftlineNodeStalled
        expr: raftline_stalled{kind=~"disk|apply"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} makes no progress: {{ $labels.kind }}'
          description: Its disk hangs or is full, or it does not apply committed entries. Its log says which.

      - alert: RaftlineNodeBehind
        expr: raftline_behind == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is behind, so the applications that watch keys there may be stale'
          description: Run raftline status, which names the cause. Clients with one address stay at this node.

      - alert: RaftlineMemberStuck
        expr: max by (job, member) (raftline_member_stuck) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.member }} responds to the leader of {{ $labels.job }}, but does not catch up'
          description: It does not count towards the majority. Read its log, and do not restart another node meanwhile.

      - alert: RaftlineMemberUnresponsive
        # A frozen process keeps its idle connections. For a member without any, RaftlineMemberAway fires.
        expr: >-
          max by (job, member) (raftline_member_active) == 0
          unless max by (job, member) (raftline_member_connected) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.member }} does not respond to the leader of {{ $labels.job }}'
          description: Its process is frozen, or the network between it and the leader drops packets.

      - alert: RaftlineNeedsAttention
        # A rolling upgrade has a notice too, until its last node is upgraded.
        expr: raftline_needs_attention == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has a problem that an operator has to solve'
          description: raftline status and the log of the node say what to do.

      - alert: RaftlineMemberAway
        # Every node that is left has lost its connection to the member.
        expr: max by (job, member) (raftline_member_connected) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.member }} is away: no other node of {{ $labels.job }} reaches it'
          description: Start it again. If its machine is lost, run raftline remove-node, and add another node.

      - alert: RaftlineMemberFlapping
        # Each return of the member resets the timers of RaftlineMemberAway and RaftlineMemberUnresponsive. Six changes are
        # three outages. The minimum is that of a stable node, since the flapping one loses all of its peers.
        expr: >-
          min by (job, member) (changes(raftline_member_connected[30m])) >= 6
          or max by (job, member) (changes(raftline_member_active[30m])) >= 6
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.member }} keeps leaving and rejoining {{ $labels.job }}'
          description: Its process crashes or freezes repeatedly, or its network is unreliable. Read its log, and do not restart another node meanwhile.

      - alert: RaftlineFrequentElections
        # The term also rises when the same node wins again. A rolling restart takes at most one election for each node.
        expr: delta((max by (job) (raftline_term))[15m:1m]) > 10
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }} had {{ $value | printf "%.0f" }} elections in 15 minutes'
          description: Writes pause during each one. Look for an overloaded node or a slow network, or raise --election-timeout.

      - alert: RaftlineSlowFsync
        expr: histogram_quantile(0.9, rate(raftline_fsync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'A tenth of the fsyncs of {{ $labels.instance }} take {{ $value | humanizeDuration }} or more'
          description: Each write waits for the fsyncs of a majority. Give the data directory a faster disk, or one of its own.

      - alert: RaftlineRequestsFailing
        # Only errors that the cluster causes. Others, such as CONFLICT or DENIED, are correct replies.
        expr: >-
          sum by (job, instance) (rate(raftline_requests_total{code=~"NO_LEADER|NO_QUORUM|NODE_UNREACHABLE|BUSY|NO_SPACE|TIMEOUT|LEADER_LOST|INTERNAL"}[5m]))
          / sum by (job, instance) (rate(raftline_requests_total[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} fail'
          description: raftline_requests_total has the error codes. Run raftline status, and read the log of the node.

      - alert: RaftlineDiskNearlyFull
        expr: raftline_disk_free_bytes / raftline_disk_size_bytes < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} left'
          description: Free some space. A node whose disk is full cannot store changes.

      - alert: RaftlineHeapNearlyFull
        expr: raftline_memory_free_bytes / raftline_heap_limit_bytes < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has {{ $value | humanizePercentage }} of its heap left for data'
          description: At 0 the cluster refuses to add data. raftline_memory_bytes shows what takes the memory. Remove keys, or start the nodes with more (NODE_OPTIONS=--max-old-space-size=MEGABYTES).

      - alert: RaftlineHeapTooSmall
        # Compares each heap with the node that has the most data, since a node that lags does not hold it yet.
        expr: |
          max by (job) (sum by (job, instance) (raftline_memory_bytes{account=~"keys|versions|leases"}))
            / on (job) group_right raftline_heap_limit_bytes > 0.65
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The data of {{ $labels.job }} takes {{ $value | humanizePercentage }} of the heap of {{ $labels.instance }}'
          description: From 85 % on, this node cannot catch up. Start it with as much memory as the others (NODE_OPTIONS=--max-old-space-size=MEGABYTES).

      - alert: RaftlineCertificateEnds
        expr: raftline_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The certificate of {{ $labels.subject }} at {{ $labels.instance }} ends in {{ $value | humanizeDuration }}'
          description: Renew the certificate of a node with raftline certs. Replace an authority as docs/guides/security.md describes.

      - alert: RaftlineBackupMissing
        # A nightly backup does not always take the same time. This also fires if there never was a backup.
        expr: time() - max by (job) (raftline_last_backup_timestamp_seconds) > 25 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'The last complete backup of {{ $labels.job }} is older than a day'
          description: Run raftline backup, and look why the regular one has failed.
