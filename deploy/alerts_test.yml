# Unit tests for the alerting rules. Run them with `promtool test rules deploy/alerts_test.yml`.
rule_files:
  - alerts.yml

evaluation_interval: 15s

tests:
  - name: a conversation that stays unrouted raises an alert
    interval: 15s
    input_series:
      - series: 'antiphon_unrouted_oldest_seconds{cell="main", instance="fra"}'
        values: "0+15x8"
    alert_rule_test:
      - eval_time: 1m
        alertname: ConversationUnrouted
        exp_alerts: []
      - eval_time: 90s
        alertname: ConversationUnrouted
        exp_alerts:
          - exp_labels:
              severity: page
              cell: main
            exp_annotations:
              summary: "A request in cell main has waited over a minute for its ticket's rules"
              runbook: "runbook.md#conversation-unrouted"

  - name: a healthy cluster raises no alerts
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
      - { alertname: VoterUnreachable, eval_time: 4m, exp_alerts: [] }
      - { alertname: NodeDown, eval_time: 4m, exp_alerts: [] }
      - { alertname: SiteDown, eval_time: 4m, exp_alerts: [] }
      - { alertname: ClusterDown, eval_time: 4m, exp_alerts: [] }
      - { alertname: ClockSkew, eval_time: 4m, exp_alerts: [] }
      - { alertname: DiskNearlyFull, eval_time: 4m, exp_alerts: [] }
      - { alertname: NodeNotReady, eval_time: 4m, exp_alerts: [] }

  - name: an identity conflict raises one alert, however many peers report it
    interval: 15s
    input_series:
      - series: 'antiphon_peer_identity_conflict{peer="fra-n1", kind="rolled_back", instance="sha"}'
        values: "1x4"
      - series: 'antiphon_peer_identity_conflict{peer="fra-n1", kind="rolled_back", instance="iad"}'
        values: "1x4"
      - series: 'antiphon_peer_identity_conflict{peer="iad-n1", kind="duplicate_process", instance="sha"}'
        values: "1x4"
    alert_rule_test:
      - alertname: NodeRolledBack
        eval_time: 15s
        exp_alerts:
          - exp_labels: { severity: page, peer: fra-n1 }
            exp_annotations:
              summary: "The data of node fra-n1 was rolled back or has diverged, so the node does not vote"
              runbook: "runbook.md#node-rolled-back"
      - alertname: NodeDuplicated
        eval_time: 15s
        exp_alerts:
          - exp_labels: { severity: ticket, peer: iad-n1 }
            exp_annotations:
              summary: "A second process was started from a copy of the data of node iad-n1"
              runbook: "runbook.md#node-duplicated"

  - name: NoLeader fires only after fifteen seconds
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
              summary: "Raft group main has no leader and cannot commit writes"
              runbook: "runbook.md#no-leader"

  - name: a leader without a quorum raises QuorumLost instead of QuorumAtRisk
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
              summary: "Raft group main has lost its quorum and cannot commit writes"
              runbook: "runbook.md#quorum-lost"

  - name: two sites have one voter, and report their copy instead
    interval: 1m
    input_series:
      - series: 'antiphon_raft_has_quorum{group="c1", instance="fra"}'
        values: "1x10"
      - series: 'antiphon_raft_voters{group="c1", instance="fra"}'
        values: "1x10"
      - series: 'antiphon_raft_voters_reachable{group="c1", instance="fra"}'
        values: "1x10"
      - series: 'antiphon_copy_behind{group="c1", site="sha", instance="fra"}'
        values: "0 1x9"
    alert_rule_test:
      - { alertname: QuorumAtRisk, eval_time: 7m, exp_alerts: [] }
      - alertname: CopyBehind
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: ticket, site: sha }
            exp_annotations:
              summary: "The copy at site sha is unreachable or behind, so new data is at one site only"
              runbook: "runbook.md#copy-behind"

  - name: an isolated former leader does not mask the new leader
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
      - alertname: VoterUnreachable
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: ticket, group: main, instance: sha }
            exp_annotations:
              summary: "Raft group main has 1 unreachable voter(s)"
              runbook: "runbook.md#voter-unreachable"

  - name: quorum is at risk with two of three voters but not with four of five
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
              summary: "Raft group main will lose its quorum if one more voter fails"
              runbook: "runbook.md#quorum-at-risk"

  - name: a missing node raises NodeDown, and SiteDown if it was the last at its site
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
      - { alertname: NodeDown, eval_time: 1m, exp_alerts: [] }
      - { alertname: SiteDown, eval_time: 1m, exp_alerts: [] }
      - { alertname: ClusterDown, eval_time: 4m, exp_alerts: [] }
      - alertname: NodeDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: page, job: antiphon, instance: fra }
            exp_annotations:
              summary: "Node fra is down or cannot be scraped"
              runbook: "runbook.md#node-down"
      - alertname: SiteDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: page, site: fra }
            exp_annotations:
              summary: "Site fra is down or isolated"
              runbook: "runbook.md#site-down"
      - alertname: ClockSkew
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: sha }
            exp_annotations:
              summary: "The clock of sha differs from its peers by 0.75 s"
              runbook: "runbook.md#clock-skew"

  - name: DeletionHeld and NodeStalling fire only for a lasting condition
    interval: 1m
    input_series:
      - series: 'antiphon_deletion_held{instance="fra"}'
        values: "1x10"
      - series: 'antiphon_deletion_held{instance="sha"}'
        values: "1 0x9"
      - series: 'antiphon_stalls_total{instance="fra"}'
        values: "0+1x10"
      - series: 'antiphon_stalls_total{instance="sha"}'
        values: "0 1x9"
    alert_rule_test:
      - alertname: DeletionHeld
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: page, instance: fra }
            exp_annotations:
              summary: "fra is not sure of the date, and holds the deletion of expired data"
              runbook: "runbook.md#deletion-held"
      - alertname: NodeStalling
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: fra }
            exp_annotations:
              summary: "fra stalled more than three times in 15 minutes"
              runbook: "runbook.md#node-stalling"

  - name: TransferFailing fires once its cause has lasted
    interval: 1m
    input_series:
      - series: 'antiphon_raft_transfer_failures_total{group="c1", instance="fra"}'
        values: "0+1x20"
    alert_rule_test:
      - { alertname: TransferFailing, eval_time: 2m, exp_alerts: [] }
      - alertname: TransferFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: ticket, group: c1 }
            exp_annotations:
              summary: "A replica of Raft group c1 keeps failing to receive its snapshot"
              runbook: "runbook.md#transfer-failing"

  - name: NodeCannotRestart fires once its cause has lasted
    interval: 1m
    input_series:
      - series: 'antiphon_problem{topic="restart", instance="fra"}'
        values: "1x20"
    alert_rule_test:
      - { alertname: NodeCannotRestart, eval_time: 2m, exp_alerts: [] }
      - alertname: NodeCannotRestart
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: page, instance: fra, topic: restart }
            exp_annotations:
              summary: "fra is running, but could not start again"
              runbook: "runbook.md#node-cannot-restart"

  - name: DiskHung fires at once, and ends with its cause
    interval: 1m
    input_series:
      - series: 'antiphon_problem{topic="hung disk", instance="fra"}'
        values: "_ _ 1 1 stale"
    alert_rule_test:
      - { alertname: DiskHung, eval_time: 1m, exp_alerts: [] }
      - alertname: DiskHung
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: page, instance: fra, topic: hung disk }
            exp_annotations:
              summary: "A disk operation on fra has run for more than 20 s"
              runbook: "runbook.md#disk-hung"
      - { alertname: DiskHung, eval_time: 5m, exp_alerts: [] }

  - name: BackupAtRisk fires once its cause has lasted
    interval: 1m
    input_series:
      - series: 'antiphon_problem{topic="next backup", instance="fra"}'
        values: "1x20"
    alert_rule_test:
      - { alertname: BackupAtRisk, eval_time: 2m, exp_alerts: [] }
      - alertname: BackupAtRisk
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "The next backup would fail"
              runbook: "runbook.md#backup-at-risk"

  - name: PurgeAtRisk fires once its cause has lasted
    interval: 1m
    input_series:
      - series: 'antiphon_problem{topic="purge space", instance="fra"}'
        values: "1x20"
    alert_rule_test:
      - { alertname: PurgeAtRisk, eval_time: 2m, exp_alerts: [] }
      - alertname: PurgeAtRisk
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: fra }
            exp_annotations:
              summary: "A purge on fra is short of disk space or makes no progress"
              runbook: "runbook.md#purge-at-risk"

  - name: SiteDown fires while the site is declared down, even if it can be scraped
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
      - expr: count by (site) (ALERTS{alertname="SiteDown", alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{site="iad"}', value: 1 }
      - expr: count by (site) (ALERTS{alertname="SiteDown", alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - { labels: '{site="fra"}', value: 1 }
          - { labels: '{site="iad"}', value: 1 }

  - name: without a control quorum, isolated and missing sites raise SiteDown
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
      - expr: count by (site) (ALERTS{alertname="SiteDown", alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{site="fra"}', value: 1 }
          - { labels: '{site="sha"}', value: 1 }

  - name: only reservations held by an unreachable cell are stuck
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
      - { alertname: ReservationsStuck, eval_time: 2m, exp_alerts: [] }
      - alertname: ReservationsStuck
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: ticket, cell: sha-c1, remote_cell: fra-c1 }
            exp_annotations:
              summary: "Unreachable cell fra-c1 holds 3 reservation(s) on agents of sha-c1"
              runbook: "runbook.md#reservations-stuck"

  - name: CellUnreachable fires even if the remote cell has a leader
    interval: 15s
    input_series:
      - series: 'antiphon_raft_is_leader{group="sha-c1", instance="sha"}'
        values: "1x10"
      - series: 'antiphon_cell_unreachable_seconds{cell="fra-c1", remote_cell="sha-c1", instance="fra"}'
        values: "_ _ 15 30 45 60 75 90 _ _ _"
    alert_rule_test:
      - { alertname: CellUnreachable, eval_time: 45s, exp_alerts: [] }
      - alertname: CellUnreachable
        eval_time: 75s
        exp_alerts:
          - exp_labels: { severity: ticket, cell: fra-c1, remote_cell: sha-c1 }
            exp_annotations:
              summary: "Cell sha-c1 has been unreachable from fra-c1 for 1m 0s"
              runbook: "runbook.md#cell-unreachable"

  - name: RegionMigrationStuck ignores a migration that finishes quickly
    interval: 15s
    input_series:
      - series: 'antiphon_region_migration_pending{region="iad", from="main", to="iad-c1", instance="sha"}'
        values: "1 1 1 stale"
      - series: 'antiphon_region_migration_pending{region="fra", from="main", to="fra-c1", instance="sha"}'
        values: "_ _ _ 1x10"
    alert_rule_test:
      - { alertname: RegionMigrationStuck, eval_time: 75s, exp_alerts: [] }
      - alertname: RegionMigrationStuck
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: ticket, region: fra, from: main, to: fra-c1 }
            exp_annotations:
              summary: "Migration of region fra from main to fra-c1 is stuck"
              runbook: "runbook.md#region-migration-stuck"

  - name: ClusterDown fires when all series disappear
    interval: 15s
    input_series:
      - series: 'antiphon_raft_is_leader{group="main", instance="fra"}'
        values: "1 1 1 stale"
    alert_rule_test:
      - { alertname: ClusterDown, eval_time: 1m, exp_alerts: [] }
      - alertname: ClusterDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "No Antiphon node can be scraped"
              runbook: "runbook.md#cluster-down"

  - name: CellOverloaded fires for sustained refusals and not for one burst
    interval: 15s
    input_series:
      - series: 'antiphon_overload_refusals_total{cell="c1", instance="fra"}'
        values: "0+10x40"
      - series: 'antiphon_overload_refusals_total{cell="c2", instance="sha"}'
        values: "0 500x40"
    promql_expr_test:
      - expr: count by (cell) (max_over_time(ALERTS{alertname="CellOverloaded", alertstate="firing"}[8m]))
        eval_time: 8m
        exp_samples:
          - { labels: '{cell="c1"}', value: 1 }

  - name: DiskSlow uses the 99th percentile of fsync latency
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

  - name: long waits, a high abandon rate and no ready agents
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
        values: "0+0.07x120"
      - series: 'antiphon_conversations_left_message_total{cell="main", queue="sales", site="fra", instance="fra"}'
        values: "0+0.07x120"
      - series: 'antiphon_conversations_abandoned_short_total{cell="main", queue="sales", site="fra", instance="fra"}'
        values: "0x120"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="AbandonRateHigh"}', value: 1 }
          - { labels: '{alertname="NoAgentsReady"}', value: 1 }
          - { labels: '{alertname="QueueWaitHigh"}', value: 1 }

  - name: agents in other cells count as ready, and cell alarms fire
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
      - expr: count by (alertname, queue, kind) (ALERTS{alertstate="firing", alertname=~"NoAgentsReady|CellAlarm"})
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="CellAlarm", kind="offers_expiring"}', value: 1 }
          - { labels: '{alertname="NoAgentsReady", queue="account-de"}', value: 1 }

  - name: disk, write-ahead log, replica and election failures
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
          - { labels: '{alertname="WalFailed"}', value: 1 }
          - { labels: '{alertname="NodeNotReady"}', value: 1 }
          - { labels: '{alertname="ReplicaHalted"}', value: 1 }

  - name: a broken link alerts, unless it is repaired at once
    interval: 15s
    input_series:
      - series: 'antiphon_peer_spliced{instance="iad", peer="fra-n1", through="sha-n1"}'
        values: "1x40"
      - series: 'antiphon_peer_spliced{instance="fra", peer="iad-n1", through="sha-n1"}'
        values: "1x5 stale"
    promql_expr_test:
      - expr: count by (alertname, peer) (ALERTS{alertstate="firing", alertname="LinkBroken"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="LinkBroken", peer="fra-n1"}', value: 1 }

  - name: the archive backlog is limited by both count and size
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
      - { alertname: ArchiveBacklogHigh, eval_time: 5m, exp_alerts: [] }
    promql_expr_test:
      - expr: count by (cell) (ALERTS{alertname="ArchiveBacklogHigh", alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{cell="main"}', value: 1 }
          - { labels: '{cell="other"}', value: 1 }

  - name: a record store nears its quota and a worker is overrun
    interval: 15s
    input_series:
      - series: 'antiphon_quota_fill_ratio{quota="records", scope="c1", instance="fra"}'
        values: "0.85x40"
      - series: 'antiphon_quota_fill_ratio{quota="records", scope="control", instance="fra"}'
        values: "0.75x40"
      - series: 'antiphon_quota_fill_ratio{quota="files", instance="fra"}'
        values: "0.8x40"
      - series: 'antiphon_worker_missed_events_total{group="c1", worker="webhooks", instance="fra"}'
        values: "0x20 500x20"
      - series: 'antiphon_worker_missed_events_total{group="control", worker="webhooks", instance="fra"}'
        values: "7x40"
    promql_expr_test:
      - expr: count by (quota, scope) (ALERTS{alertname="QuotaNearlyFull", alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{quota="records", scope="c1"}', value: 1 }
          - { labels: '{quota="files"}', value: 1 }
      - expr: count by (group) (ALERTS{alertname="WorkerMissedEvents", alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{group="c1"}', value: 1 }

  - name: files and inbound messages wait for space, and a short wait raises no alert
    interval: 1m
    input_series:
      - series: 'antiphon_attachments_under_replicated{instance="fra"}'
        values: "3x30"
      - series: 'antiphon_attachments_under_replicated{instance="iad"}'
        values: "0x14 900x5 0x10"
      - series: 'antiphon_channel_inbound_held{account="mail", instance="fra"}'
        values: "2x30"
      - series: 'antiphon_channel_inbound_held{account="wechat", instance="fra"}'
        values: "0x18 1x2 0x10"
      - series: 'antiphon_channel_inbound_blocked{account="mail", instance="fra"}'
        values: "0x15 1x15"
      - series: 'antiphon_channel_webhook_broken{account="whatsapp", instance="fra"}'
        values: "1x30"
      - series: 'antiphon_channel_webhook_broken{account="wechat", instance="fra"}'
        values: "0x18 1x2 0x10"
    promql_expr_test:
      - expr: count by (alertname, instance, account) (ALERTS{alertname=~"FilesUnder.*|Channel.*", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="FilesUnderReplicated", instance="fra"}', value: 1 }
          - { labels: '{alertname="ChannelInboundHeld", account="mail"}', value: 1 }
          - { labels: '{alertname="ChannelInboundBlocked", account="mail"}', value: 1 }
          - { labels: '{alertname="ChannelWebhookBroken", account="whatsapp"}', value: 1 }

  - name: a webhook has a failed delivery
    interval: 1m
    input_series:
      - series: 'antiphon_webhooks_failing{instance="fra"}'
        values: "0x5 1x15"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname="WebhookDeliveriesFailed", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertname="WebhookDeliveriesFailed", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="WebhookDeliveriesFailed"}', value: 1 }

  - name: a purge misses its deadline
    interval: 1m
    input_series:
      - series: 'antiphon_purge_overdue{instance="fra"}'
        values: "0x5 1x15"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname="PurgeOverdue", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="PurgeOverdue"}', value: 1 }

  - name: one provider is down and its outbox grows, while another is only cut off from one node
    interval: 1m
    input_series:
      - series: 'antiphon_channel_up{account="wechat", instance="fra"}'
        values: "1x4 0x30"
      - series: 'antiphon_channel_up{account="mail", instance="fra"}'
        values: "1x35"
      - series: 'antiphon_channel_up{account="mail", instance="sha"}'
        values: "0x35"
      - series: 'antiphon_channel_outbox_threads{account="wechat", instance="fra"}'
        values: "0x4 5+5x30"
      - series: 'antiphon_channel_outbox_threads{account="mail", instance="fra"}'
        values: "200-5x35"
    alert_rule_test:
      - { alertname: ChannelDown, eval_time: 5m, exp_alerts: [] }
      - { alertname: ChannelOutboxGrowing, eval_time: 15m, exp_alerts: [] }
    promql_expr_test:
      - expr: count by (account) (ALERTS{alertname="ChannelDown", alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - { labels: '{account="wechat"}', value: 1 }
      - expr: count by (account) (ALERTS{alertname="ChannelOutboxGrowing", alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{account="wechat"}', value: 1 }

  - name: backups every ten minutes stop succeeding in a cluster that was not resumed
    interval: 1m
    input_series:
      - series: 'antiphon_backup_last_success_timestamp_seconds{instance="fra"}'
        values: "0x9 600x50"
      - series: 'antiphon_backup_interval_seconds{instance="fra"}'
        values: "600x60"
      - series: 'antiphon_backup_failed{instance="fra"}'
        values: "0x19 1x40"
      - series: 'antiphon_outbound_paused{instance="fra"}'
        values: "0x19 1x40"
    alert_rule_test:
      - { alertname: BackupFailed, eval_time: 19m, exp_alerts: [] }
      - { alertname: OutboundPaused, eval_time: 30m, exp_alerts: [] }
      - { alertname: BackupStale, eval_time: 45m, exp_alerts: [] }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"Backup.*|OutboundPaused", alertstate="firing"})
        eval_time: 55m
        exp_samples:
          - { labels: '{alertname="BackupFailed"}', value: 1 }
          - { labels: '{alertname="BackupStale"}', value: 1 }
          - { labels: '{alertname="OutboundPaused"}', value: 1 }

  - name: a backup from the future, an unmounted destination and an expiring certificate
    interval: 1m
    input_series:
      - series: 'antiphon_backup_last_success_timestamp_seconds{instance="fra"}'
        values: "63000000x60"
      - series: 'antiphon_backup_interval_seconds{instance="fra"}'
        values: "600x60"
      - series: 'antiphon_backup_destination_missing{instance="fra"}'
        values: "0x19 1x40"
      - series: 'antiphon_api_certificate_expiring{instance="fra"}'
        values: "0x19 1x40"
    alert_rule_test:
      - { alertname: BackupDestinationMissing, eval_time: 19m, exp_alerts: [] }
      - { alertname: CertificateExpiring, eval_time: 19m, exp_alerts: [] }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"Backup.*|Certificate.*", alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="BackupDestinationMissing"}', value: 1 }
          - { labels: '{alertname="BackupStale"}', value: 1 }
          - { labels: '{alertname="CertificateExpiring"}', value: 1 }

  - name: a data export fails once, and later keeps failing
    interval: 1m
    input_series:
      - series: 'antiphon_data_export_complete_timestamp_seconds{instance="fra"}'
        values: "60x60"
      - series: 'antiphon_data_export_interval_seconds{instance="fra"}'
        values: "600x60"
      - series: 'antiphon_data_export_failed{instance="fra"}'
        values: "0x4 1x4 0x19 1x30"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"DataExport.*", alertstate="firing"})
        eval_time: 25m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertname=~"DataExport.*", alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - { labels: '{alertname="DataExportFailed"}', value: 1 }

  - name: a data export hangs
    interval: 1m
    input_series:
      - series: 'antiphon_data_export_complete_timestamp_seconds{instance="fra"}'
        values: "60x60"
      - series: 'antiphon_data_export_interval_seconds{instance="fra"}'
        values: "600x60"
      - series: 'antiphon_data_export_failed{instance="fra"}'
        values: "0x60"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"DataExport.*", alertstate="firing"})
        eval_time: 45m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertname=~"DataExport.*", alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - { labels: '{alertname="DataExportStale"}', value: 1 }

  - name: a data export without a schedule is never stale
    interval: 1m
    input_series:
      - series: 'antiphon_data_export_complete_timestamp_seconds{instance="fra"}'
        values: "60x60"
      - series: 'antiphon_data_export_interval_seconds{instance="fra"}'
        values: "0x60"
      - series: 'antiphon_data_export_failed{instance="fra"}'
        values: "0x60"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"DataExport.*", alertstate="firing"})
        eval_time: 60m
        exp_samples: []

  - name: a destination without a schedule gets no backup
    interval: 1m
    input_series:
      - series: 'antiphon_backup_missing{instance="fra"}'
        values: "1x70"
    alert_rule_test:
      - { alertname: BackupMissing, eval_time: 55m, exp_alerts: [] }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname="BackupMissing", alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - { labels: '{alertname="BackupMissing"}', value: 1 }

  - name: a cluster without a backup schedule is never stale
    interval: 1m
    input_series:
      - series: 'antiphon_backup_last_success_timestamp_seconds{instance="fra"}'
        values: "0x60"
      - series: 'antiphon_backup_interval_seconds{instance="fra"}'
        values: "0x60"
    alert_rule_test:
      - { alertname: BackupStale, eval_time: 55m, exp_alerts: [] }

  - name: one cell cannot reach a site's Asterisk
    interval: 15s
    input_series:
      - series: 'antiphon_voice_server_up{instance="fra",cell="c1",site="fra"}'
        values: "1x20"
      - series: 'antiphon_voice_server_up{instance="sha",cell="c2",site="fra"}'
        values: "1x4 0x16"
      # A former leader's value does not count while the new leader is connected.
      - series: 'antiphon_voice_server_up{instance="fra",cell="c2",site="sha"}'
        values: "0x20"
      - series: 'antiphon_voice_server_up{instance="sha",cell="c2",site="sha"}'
        values: "1x20"
    promql_expr_test:
      - expr: count by (site) (ALERTS{alertname="VoiceServerDown", alertstate="firing"})
        eval_time: 90s
        exp_samples: []
      - expr: count by (site) (ALERTS{alertname="VoiceServerDown", alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - { labels: '{site="fra"}', value: 1 }

  - name: calls that are cut off raise an alert, and busy numbers do not
    interval: 1m
    input_series:
      - series: 'antiphon_voice_calls_ended_total{instance="fra",outcome="busy"}'
        values: "0+10x60"
      - series: 'antiphon_voice_calls_ended_total{instance="fra",outcome="lost"}'
        values: "0x30 3+3x29"
    promql_expr_test:
      - expr: count(ALERTS{alertname="VoiceCallsFailing", alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count(ALERTS{alertname="VoiceCallsFailing", alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - { labels: "{}", value: 1 }
