# Alerts over the series of `metrics.md`. Each names its place in `runbook.md`, which says what it means and what to do.
# Checked by `promtool check rules` and, against made-up series, by `promtool test rules alerts_test.yml`; a test of
# `cargo test` holds the names of series and places against what there is.
#
# Load it with `rule_files` and scrape every node's `listen.admin` as one job that is called `antiphon`; rules evaluated
# every 15 s or less.
groups:
  - name: antiphon-cluster
    rules:
      - alert: NoLeader
        expr: max by (group) (antiphon_raft_is_leader) == 0
        for: 15s
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.group }} has no leader: nothing of it is acknowledged"
          runbook: "runbook.md#no-leader"

      # A leader that lost its quorum goes on leading and acknowledges nothing.
      - alert: QuorumLost
        expr: max by (group) (antiphon_raft_has_quorum) == 0 and on (group) max by (group) (antiphon_raft_is_leader) == 1
        for: 15s
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.group }} has a leader whom no quorum answers: nothing of it is acknowledged"
          runbook: "runbook.md#quorum-lost"

      # One more voter, and no quorum is left: 2 of 3, 3 of 5.
      - alert: QuorumAtRisk
        expr: |
          antiphon_raft_voters_reachable - 1 <= antiphon_raft_voters / 2
          and on (group, instance) antiphon_raft_has_quorum == 1
        for: 30s
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.group }} works and does not survive the loss of one more node: {{ $value }} voters would answer"
          runbook: "runbook.md#quorum-at-risk"

      # Said also where the group would survive one more loss: nobody waits for that.
      - alert: VoterLost
        expr: antiphon_raft_voters - antiphon_raft_voters_reachable > 0 and on (group, instance) antiphon_raft_has_quorum == 1
        for: 2m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $value }} voters of {{ $labels.group }} do not answer its leader"
          runbook: "runbook.md#voter-lost"

      - alert: NodeLost
        expr: up{job="antiphon"} == 0
        for: 30s
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped: it does not run, or cannot be reached"
          runbook: "runbook.md#node-lost"

      # The control group says how sites are. While no leader of it can confirm anything, a site is lost that says so of
      # itself, or whose nodes were scraped within the hour and are not any more.
      - alert: SiteLost
        expr: |
          max by (site) (antiphon_site_state{state="down"}) == 1
          or (
            max by (site) (antiphon_site_state{state="isolated"})
            or (
              group by (site) (last_over_time(antiphon_build_info[1h]))
              unless group by (site) (antiphon_build_info)
            )
          )
          unless on () max(antiphon_raft_has_quorum{group="control"}) == 1
        for: 30s
        labels:
          severity: page
        annotations:
          summary: "site {{ $labels.site }} is down, or cut off from the others"
          runbook: "runbook.md#site-lost"

      # Whatever the reason: no leader, every replica halted, or the way between the sites.
      - alert: CellSilent
        expr: max by (cell, remote_cell) (antiphon_cell_unreachable_seconds) > 0
        for: 30s
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.remote_cell }} has not answered {{ $labels.cell }} for {{ $value | humanizeDuration }}: what its agents have there goes to others"
          runbook: "runbook.md#cell-silent"

      # Only the cell that holds a place gives it back, so that no agent ever has more than fits. A leader that has no majority, or
      # is cut off from the agents' cell, goes on leading: what counts is that it does not answer.
      - alert: SlotInDoubt
        expr: |
          sum by (cell, remote_cell) (antiphon_remote_reservations) > 0
          and on (cell, remote_cell)
          antiphon_cell_unreachable_seconds >= 120
        labels:
          severity: ticket
        annotations:
          summary: "{{ $value }} places of agents of {{ $labels.cell }} are held by {{ $labels.remote_cell }}, which does not answer"
          runbook: "runbook.md#slot-in-doubt"

      # A cell that gives customers away and the one that takes them both need a leader for a moment.
      - alert: RegionNotMoved
        expr: max by (region, from, to) (antiphon_region_migration_pending) > 0
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "customers of {{ $labels.region }} still begin in {{ $labels.from }} and not in {{ $labels.to }}"
          runbook: "runbook.md#region-not-moved"

      - alert: ClusterLost
        expr: absent(antiphon_raft_is_leader)
        for: 30s
        labels:
          severity: page
        annotations:
          summary: "no node of the cluster can be scraped at all"
          runbook: "runbook.md#cluster-lost"

      # Half a second is what `antiphon status` warns of; times that people see are off by so much.
      - alert: ClockSkew
        expr: abs(antiphon_clock_offset_seconds) > 0.5
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "the wall clock of {{ $labels.instance }} is {{ $value }} s off its peers'"
          runbook: "runbook.md#clock-skew"

      - alert: LeaderUnstable
        expr: max by (group) (increase(antiphon_raft_elections_total[5m])) > 3
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.group }} has changed its leader more than three times within five minutes"
          runbook: "runbook.md#leader-unstable"

      # A leader keeps 10,000 entries behind its snapshot; who lacks more gets the snapshot.
      - alert: FollowerLagging
        expr: antiphon_raft_follower_lag_entries > 10000
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.peer }} lacks {{ $value }} entries of {{ $labels.group }}"
          runbook: "runbook.md#follower-lagging"

      - alert: ReplicaHalted
        expr: antiphon_replica_halted == 1
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} has stopped applying entries of {{ $labels.group }}"
          runbook: "runbook.md#replica-halted"

      - alert: NodeNotReady
        expr: antiphon_node_ready == 0
        for: 2m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} takes no calls of clients"
          runbook: "runbook.md#node-not-ready"

  - name: antiphon-disk
    rules:
      - alert: DiskSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(antiphon_store_fsync_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} needs {{ $value }} s for one sync in a hundred"
          runbook: "runbook.md#disk-slow"

      - alert: DiskNearlyFull
        expr: antiphon_disk_free_bytes < 4 * 1024 * 1024 * 1024
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left"
          runbook: "runbook.md#disk-nearly-full"

      - alert: LogFailed
        expr: antiphon_store_log_failed == 1
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} acknowledges nothing any more: its log has failed"
          runbook: "runbook.md#log-failed"

      # 80 % of what refuses new conversations: 10,000 of them, or 64 MiB. Half of it may rest before it is archived.
      - alert: ArchiveBehind
        expr: |
          max by (cell) (antiphon_archive_backlog / 10000) > 0.8
          or max by (cell) (antiphon_archive_backlog_bytes / (64 * 1024 * 1024)) > 0.8
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.cell }} soon opens nothing new: {{ $value | humanizePercentage }} of what may wait for the archives does"
          runbook: "runbook.md#archive-behind"

  - name: antiphon-floor
    rules:
      - alert: QueueOverSla
        expr: antiphon_queue_oldest_seconds > 2 * antiphon_sla_threshold_seconds
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "somebody has waited {{ $value }} s in {{ $labels.queue }}, twice its threshold"
          runbook: "runbook.md#queue-over-sla"

      - alert: AbandonHigh
        expr: |
          sum by (cell, queue) (
              increase(antiphon_conversations_abandoned_total[15m])
            - increase(antiphon_conversations_abandoned_short_total[15m])
          )
            / sum by (cell, queue) (increase(antiphon_conversations_offered_total[15m])) > 0.1
          and sum by (cell, queue) (increase(antiphon_conversations_offered_total[15m])) >= 10
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $value | humanizePercentage }} of those who came to {{ $labels.queue }} gave up"
          runbook: "runbook.md#abandon-high"

      # Of all cells together: agents of other sites serve a site's customers at night.
      - alert: NoAgentOnline
        expr: |
          sum by (queue) (antiphon_queue_waiting) > 0
          and on (queue) sum by (queue) (antiphon_queue_agents{state="ready"}) == 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $value }} customers wait in {{ $labels.queue }} and nobody who may serve them takes work"
          runbook: "runbook.md#no-agent-online"

      - alert: CellAlarm
        expr: sum by (cell, kind) (increase(antiphon_alarms_total[15m])) > 0
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.cell }} found something that a person should see: {{ $labels.kind }}"
          runbook: "runbook.md#cell-alarm"
