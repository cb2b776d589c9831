# Made-up series and what the alerts make of them: `promtool test rules deploy/alerts_test.yml`.
rule_files:
  - alerts.yml

evaluation_interval: 15s

tests:
  - name: a cluster as it should be raises nothing
    interval: 15s
    input_series:
      - series: 'antiphon_raft_is_leader{group="main", instance="fra"}'
        values: "1x20"
      - series: 'antiphon_raft_is_leader{group="main", instance="sha"}'
        values: "0x20"
      - series: 'antiphon_raft_has_quorum{group="main", instance="fra"}'
        values: "1x20"
      - series: 'antiphon_raft_has_quorum{group="main", instance="sha"}'
        values: "0x20"
      - series: 'up{job="antiphon", instance="fra"}'
        values: "1x20"
      - series: 'antiphon_build_info{cluster="acme", site="fra", node="fra-n1", instance="fra"}'
        values: "1x20"
      - series: 'antiphon_clock_offset_seconds{instance="fra"}'
        values: "-0.4x20"
      - series: 'antiphon_raft_voters{group="main", instance="fra"}'
        values: "3x20"
      - series: 'antiphon_raft_voters_reachable{group="main", instance="fra"}'
        values: "3x20"
      - series: 'antiphon_disk_free_bytes{instance="fra"}'
        values: "50000000000x20"
      - series: 'antiphon_node_ready{instance="fra"}'
        values: "1x20"
    alert_rule_test:
      - { alertname: NoLeader, eval_time: 4m, exp_alerts: [] }
      - { alertname: QuorumLost, eval_time: 4m, exp_alerts: [] }
      - { alertname: QuorumAtRisk, eval_time: 4m, exp_alerts: [] }
      - { alertname: VoterLost, eval_time: 4m, exp_alerts: [] }
      - { alertname: NodeLost, eval_time: 4m, exp_alerts: [] }
      - { alertname: SiteLost, eval_time: 4m, exp_alerts: [] }
      - { alertname: ClusterLost, eval_time: 4m, exp_alerts: [] }
      - { alertname: ClockSkew, eval_time: 4m, exp_alerts: [] }
      - { alertname: DiskNearlyFull, eval_time: 4m, exp_alerts: [] }
      - { alertname: NodeNotReady, eval_time: 4m, exp_alerts: [] }

  - name: no leader for fifteen seconds, not for less
    interval: 15s
    input_series:
      - series: 'antiphon_raft_is_leader{group="main", instance="fra"}'
        values: "1 1 0 0 0 0 0"
      - series: 'antiphon_raft_is_leader{group="main", instance="sha"}'
        values: "0 0 0 0 0 0 0"
    alert_rule_test:
      - { alertname: NoLeader, eval_time: 30s, exp_alerts: [] }
      - alertname: NoLeader
        eval_time: 45s
        exp_alerts:
          - exp_labels: { severity: page, group: main }
            exp_annotations:
              summary: "main has no leader: nothing of it is acknowledged"
              runbook: "runbook.md#no-leader"

  - name: a leader that is left without its quorum is a total stop and no mere risk
    interval: 15s
    input_series:
      - series: 'antiphon_raft_is_leader{group="main", instance="fra"}'
        values: "1x10"
      - series: 'antiphon_raft_has_quorum{group="main", instance="fra"}'
        values: "1 1 0x8"
      - series: 'antiphon_raft_voters{group="main", instance="fra"}'
        values: "3x10"
      - series: 'antiphon_raft_voters_reachable{group="main", instance="fra"}'
        values: "3 3 1x8"
    alert_rule_test:
      - { alertname: NoLeader, eval_time: 2m, exp_alerts: [] }
      - { alertname: QuorumAtRisk, eval_time: 2m, exp_alerts: [] }
      - { alertname: QuorumLost, eval_time: 30s, exp_alerts: [] }
      - alertname: QuorumLost
        eval_time: 45s
        exp_alerts:
          - exp_labels: { severity: page, group: main }
            exp_annotations:
              summary: "main has a leader whom no quorum answers: nothing of it is acknowledged"
              runbook: "runbook.md#quorum-lost"

  - name: a leader that was cut off does not hide the one that the others have elected, nor is it at risk
    interval: 15s
    input_series:
      - series: 'antiphon_raft_is_leader{group="main", instance="fra"}'
        values: "1x10"
      - series: 'antiphon_raft_has_quorum{group="main", instance="fra"}'
        values: "0x10"
      - series: 'antiphon_raft_voters{group="main", instance="fra"}'
        values: "5x10"
      - series: 'antiphon_raft_voters_reachable{group="main", instance="fra"}'
        values: "1x10"
      - series: 'antiphon_raft_is_leader{group="main", instance="sha"}'
        values: "1x10"
      - series: 'antiphon_raft_has_quorum{group="main", instance="sha"}'
        values: "1x10"
      - series: 'antiphon_raft_voters{group="main", instance="sha"}'
        values: "5x10"
      - series: 'antiphon_raft_voters_reachable{group="main", instance="sha"}'
        values: "4x10"
    alert_rule_test:
      - { alertname: QuorumLost, eval_time: 2m, exp_alerts: [] }
      - { alertname: QuorumAtRisk, eval_time: 2m, exp_alerts: [] }
      - alertname: VoterLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: ticket, group: main, instance: sha }
            exp_annotations:
              summary: "1 voters of main do not answer its leader"
              runbook: "runbook.md#voter-lost"

  - name: two of three voters are a risk, four of five are none
    interval: 15s
    input_series:
      - series: 'antiphon_raft_has_quorum{group="main", instance="fra"}'
        values: "1x10"
      - series: 'antiphon_raft_has_quorum{group="control", instance="fra"}'
        values: "1x10"
      - series: 'antiphon_raft_voters{group="main", instance="fra"}'
        values: "3x10"
      - series: 'antiphon_raft_voters_reachable{group="main", instance="fra"}'
        values: "2x10"
      - series: 'antiphon_raft_voters{group="control", instance="fra"}'
        values: "5x10"
      - series: 'antiphon_raft_voters_reachable{group="control", instance="fra"}'
        values: "4x10"
    alert_rule_test:
      - alertname: QuorumAtRisk
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: page, group: main, instance: fra }
            exp_annotations:
              summary: "main works and does not survive the loss of one more node: 1 voters would answer"
              runbook: "runbook.md#quorum-at-risk"

  - name: a node that is gone takes its series with it, and the last one of a site takes the site's
    interval: 15s
    input_series:
      - series: 'up{job="antiphon", instance="fra"}'
        values: "1 1 1 1 0x20"
      - series: 'up{job="antiphon", instance="sha"}'
        values: "1x24"
      - series: 'antiphon_build_info{cluster="acme", site="fra", node="fra-n1", instance="fra"}'
        values: "1 1 1 1 stale"
      - series: 'antiphon_build_info{cluster="acme", site="sha", node="sha-n1", instance="sha"}'
        values: "1x24"
      - series: 'antiphon_raft_is_leader{group="main", instance="sha"}'
        values: "1x24"
      - series: 'antiphon_clock_offset_seconds{instance="sha"}'
        values: "-0.75x24"
    alert_rule_test:
      - { alertname: NodeLost, eval_time: 1m, exp_alerts: [] }
      - { alertname: SiteLost, eval_time: 1m, exp_alerts: [] }
      - { alertname: ClusterLost, eval_time: 4m, exp_alerts: [] }
      - alertname: NodeLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: page, job: antiphon, instance: fra }
            exp_annotations:
              summary: "fra cannot be scraped: it does not run, or cannot be reached"
              runbook: "runbook.md#node-lost"
      - alertname: SiteLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: page, site: fra }
            exp_annotations:
              summary: "site fra is down, or cut off from the others"
              runbook: "runbook.md#site-lost"
      - alertname: ClockSkew
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: sha }
            exp_annotations:
              summary: "the wall clock of sha is 0.75 s off its peers'"
              runbook: "runbook.md#clock-skew"

  - name: a site that is declared down is lost for as long as that lasts, also when it can be scraped
    interval: 1m
    input_series:
      - series: 'antiphon_raft_has_quorum{group="control", instance="sha"}'
        values: "1x200"
      - series: 'antiphon_raft_has_quorum{group="control", instance="fra"}'
        values: "0x200"
      - series: 'antiphon_site_state{site="fra", state="up", instance="sha"}'
        values: "1x10 stale"
      - series: 'antiphon_site_state{site="fra", state="down", instance="sha"}'
        values: "_x11 1x188"
      - series: 'antiphon_site_state{site="fra", state="isolated", instance="fra"}'
        values: "_x11 1x188"
      - series: 'antiphon_site_state{site="iad", state="down", instance="sha"}'
        values: "1x200"
      - series: 'antiphon_site_state{site="sha", state="up", instance="sha"}'
        values: "1x200"
      - series: 'antiphon_build_info{site="iad", instance="iad"}'
        values: "1 stale"
      - series: 'antiphon_build_info{site="rome", instance="rome"}'
        values: "1x10 stale"
    promql_expr_test:
      - expr: count by (site) (ALERTS{alertname="SiteLost", alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{site="iad"}', value: 1 }
      - expr: count by (site) (ALERTS{alertname="SiteLost", alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - { labels: '{site="fra"}', value: 1 }
          - { labels: '{site="iad"}', value: 1 }

  - name: without a majority a site that is left says so itself, and those that are gone are missed
    interval: 15s
    input_series:
      - series: 'antiphon_raft_has_quorum{group="control", instance="sha"}'
        values: "1 1 0x20"
      - series: 'antiphon_site_state{site="sha", state="isolated", instance="sha"}'
        values: "_ _ 1x20"
      - series: 'antiphon_build_info{site="sha", instance="sha"}'
        values: "1x22"
      - series: 'antiphon_build_info{site="fra", instance="fra"}'
        values: "1 1 stale"
    promql_expr_test:
      - expr: count by (site) (ALERTS{alertname="SiteLost", alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{site="fra"}', value: 1 }
          - { labels: '{site="sha"}', value: 1 }

  - name: places that a silent cell holds are in doubt though somebody leads it, those of a cell that answers are not
    interval: 15s
    input_series:
      - series: 'antiphon_raft_is_leader{group="fra-c1", instance="fra"}'
        values: "1x22"
      - series: 'antiphon_cell_unreachable_seconds{cell="sha-c1", remote_cell="fra-c1", instance="sha"}'
        values: "_ _ 15+15x20"
      - series: 'antiphon_remote_reservations{cell="sha-c1", remote_cell="fra-c1", instance="sha"}'
        values: "3x22"
      - series: 'antiphon_remote_reservations{cell="sha-c1", remote_cell="iad-c1", instance="sha"}'
        values: "2x22"
    alert_rule_test:
      - { alertname: SlotInDoubt, eval_time: 2m, exp_alerts: [] }
      - alertname: SlotInDoubt
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: ticket, cell: sha-c1, remote_cell: fra-c1 }
            exp_annotations:
              summary: "3 places of agents of sha-c1 are held by fra-c1, which does not answer"
              runbook: "runbook.md#slot-in-doubt"

  - name: a cell that does not answer another one is told of, whether somebody leads it or not
    interval: 15s
    input_series:
      - series: 'antiphon_raft_is_leader{group="sha-c1", instance="sha"}'
        values: "1x10"
      - series: 'antiphon_cell_unreachable_seconds{cell="fra-c1", remote_cell="sha-c1", instance="fra"}'
        values: "_ _ 15 30 45 60 75 90 _ _ _"
    alert_rule_test:
      - { alertname: CellSilent, eval_time: 45s, exp_alerts: [] }
      - alertname: CellSilent
        eval_time: 75s
        exp_alerts:
          - exp_labels: { severity: ticket, cell: fra-c1, remote_cell: sha-c1 }
            exp_annotations:
              summary: "sha-c1 has not answered fra-c1 for 1m 0s: what its agents have there goes to others"
              runbook: "runbook.md#cell-silent"

  - name: a region that moves within seconds is none to tell, one that waits is
    interval: 15s
    input_series:
      - series: 'antiphon_region_migration_pending{region="iad", from="main", to="iad-c1", instance="sha"}'
        values: "1 1 1 stale"
      - series: 'antiphon_region_migration_pending{region="fra", from="main", to="fra-c1", instance="sha"}'
        values: "_ _ _ 1x10"
    alert_rule_test:
      - { alertname: RegionNotMoved, eval_time: 75s, exp_alerts: [] }
      - alertname: RegionNotMoved
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: ticket, region: fra, from: main, to: fra-c1 }
            exp_annotations:
              summary: "customers of fra still begin in main and not in fra-c1"
              runbook: "runbook.md#region-not-moved"

  - name: a cluster that is gone as a whole has no series at all
    interval: 15s
    input_series:
      - series: 'antiphon_raft_is_leader{group="main", instance="fra"}'
        values: "1 1 1 stale"
    alert_rule_test:
      - { alertname: ClusterLost, eval_time: 1m, exp_alerts: [] }
      - alertname: ClusterLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "no node of the cluster can be scraped at all"
              runbook: "runbook.md#cluster-lost"

  - name: a slow disk is told by its slowest sync in a hundred
    interval: 15s
    input_series:
      - series: 'antiphon_store_fsync_seconds_bucket{le="0.1", instance="fra"}'
        values: "0+90x60"
      - series: 'antiphon_store_fsync_seconds_bucket{le="0.25", instance="fra"}'
        values: "0+100x60"
      - series: 'antiphon_store_fsync_seconds_bucket{le="+Inf", instance="fra"}'
        values: "0+100x60"
      - series: 'antiphon_store_fsync_seconds_bucket{le="0.1", instance="sha"}'
        values: "0+100x60"
      - series: 'antiphon_store_fsync_seconds_bucket{le="+Inf", instance="sha"}'
        values: "0+100x60"
    promql_expr_test:
      - expr: count(ALERTS{alertname="DiskSlow", alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - { labels: "{}", value: 1 }

  - name: a line that is twice its threshold old, a queue that is given up, a floor without agents
    interval: 15s
    input_series:
      - series: 'antiphon_raft_is_leader{group="main", instance="fra"}'
        values: "1x120"
      - series: 'antiphon_queue_oldest_seconds{cell="main", queue="sales", instance="fra"}'
        values: "41x120"
      - series: 'antiphon_sla_threshold_seconds{cell="main", queue="sales", instance="fra"}'
        values: "20x120"
      - series: 'antiphon_queue_waiting{cell="main", queue="sales", site="fra", instance="fra"}'
        values: "3x120"
      - series: 'antiphon_queue_agents{cell="main", queue="sales", state="ready", instance="fra"}'
        values: "0x120"
      - series: 'antiphon_queue_agents{cell="main", queue="sales", state="not_ready", instance="fra"}'
        values: "2x120"
      - series: 'antiphon_conversations_offered_total{cell="main", queue="sales", site="fra", instance="fra"}'
        values: "0+1x120"
      - series: 'antiphon_conversations_abandoned_total{cell="main", queue="sales", site="fra", instance="fra"}'
        values: "0+0.5x120"
      - series: 'antiphon_conversations_abandoned_short_total{cell="main", queue="sales", site="fra", instance="fra"}'
        values: "0x120"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="AbandonHigh"}', value: 1 }
          - { labels: '{alertname="NoAgentOnline"}', value: 1 }
          - { labels: '{alertname="QueueOverSla"}', value: 1 }

  - name: a queue whose own site sleeps while another serves it, one that nobody serves, and a cell that says something
    interval: 15s
    input_series:
      - series: 'antiphon_raft_is_leader{group="fra", instance="fra"}'
        values: "1x40"
      - series: 'antiphon_queue_waiting{cell="fra", queue="sales", site="fra", instance="fra"}'
        values: "3x40"
      - series: 'antiphon_queue_agents{cell="fra", queue="sales", state="ready", instance="fra"}'
        values: "0x40"
      - series: 'antiphon_queue_agents{cell="sha", queue="sales", state="ready", instance="sha"}'
        values: "4x40"
      - series: 'antiphon_queue_waiting{cell="fra", queue="account-de", site="fra", instance="fra"}'
        values: "30x40"
      - series: 'antiphon_queue_agents{cell="fra", queue="account-de", state="ready", instance="fra"}'
        values: "0x40"
      - series: 'antiphon_queue_agents{cell="sha", queue="account-de", state="ready", instance="sha"}'
        values: "0x40"
      - series: 'antiphon_alarms_total{cell="fra", kind="offers_expiring", instance="fra"}'
        values: "0x20 1x20"
    promql_expr_test:
      - expr: count by (alertname, queue, kind) (ALERTS{alertstate="firing", alertname=~"NoAgentOnline|CellAlarm"})
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="CellAlarm", kind="offers_expiring"}', value: 1 }
          - { labels: '{alertname="NoAgentOnline", queue="account-de"}', value: 1 }

  - name: little left on the disk, a log that failed, a replica that halted, leaders that change
    interval: 15s
    input_series:
      - series: 'antiphon_disk_free_bytes{instance="fra"}'
        values: "1000000000x40"
      - series: 'antiphon_raft_is_leader{group="main", instance="fra"}'
        values: "1x40"
      - series: 'antiphon_store_log_failed{instance="fra"}'
        values: "1x40"
      - series: 'antiphon_replica_halted{group="main", instance="fra"}'
        values: "1x40"
      - series: 'antiphon_raft_elections_total{group="main", instance="fra"}'
        values: "0+1x40"
      - series: 'antiphon_raft_follower_lag_entries{group="main", peer="sha-n1", instance="fra"}'
        values: "20000x40"
      - series: 'antiphon_node_ready{instance="fra"}'
        values: "0x40"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="DiskNearlyFull"}', value: 1 }
          - { labels: '{alertname="FollowerLagging"}', value: 1 }
          - { labels: '{alertname="LeaderUnstable"}', value: 1 }
          - { labels: '{alertname="LogFailed"}', value: 1 }
          - { labels: '{alertname="NodeNotReady"}', value: 1 }
          - { labels: '{alertname="ReplicaHalted"}', value: 1 }

  - name: ended conversations that do not leave, by their number in one cell and by their weight in another
    interval: 15s
    input_series:
      - series: 'antiphon_archive_backlog{cell="main", instance="fra"}'
        values: "7900x20 8100x20"
      - series: 'antiphon_archive_backlog_bytes{cell="main", instance="fra"}'
        values: "50000000x40"
      - series: 'antiphon_archive_backlog{cell="other", instance="sha"}'
        values: "900x40"
      - series: 'antiphon_archive_backlog_bytes{cell="other", instance="sha"}'
        values: "50000000x20 60000000x20"
    alert_rule_test:
      - { alertname: ArchiveBehind, eval_time: 5m, exp_alerts: [] }
    promql_expr_test:
      - expr: count by (cell) (ALERTS{alertname="ArchiveBehind", alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{cell="main"}', value: 1 }
          - { labels: '{cell="other"}', value: 1 }
