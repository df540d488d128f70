# Alert rules for Prometheus (docs/operate/monitoring.md#prometheus-and-grafana). Adapt the thresholds of the groups to your applications.
groups:
  - name: thebes-nodes
    rules:
      # A target is a node if it had a node's metrics, or this alert, within a day. So the alert lasts as long as the outage.
      - alert: ThebesNodeDown
        expr: >-
          up == 0 and on (job, instance)
          (last_over_time(thebes_start_time_seconds[1d]) or last_over_time(ALERTS{alertname="ThebesNodeDown"}[1d]))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: Start the node, or check the network.
      - alert: ThebesMemberUnreachable
        expr: thebes_members_online < thebes_members
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not reach every member of its cluster"
          description: "`thebes cluster status` names the member."
      - alert: ThebesStreamsWithoutLeader
        expr: thebes_streams_leaderless > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reaches no leader of {{ $value }} streams"
          description: "`thebes doctor` names them. Start the nodes that have their replicas."
      - alert: ThebesFrequentElections
        expr: increase(thebes_raft_elections_total[30m]) > 3 * (1 + (thebes_stations + thebes_internal_streams or thebes_stations))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Leaders keep changing on {{ $labels.instance }}
          description: Check the network between the nodes, and their disks.
      - alert: ThebesMemoryFull
        expr: thebes_memory_used / (thebes_memory_budget > 0) > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory budget"
          description: Find the slow subscriber or disk, or raise memory_budget.
      - alert: ThebesDataMemoryAlmostFull
        expr: thebes_memory_data / (thebes_memory_data_max > 0) > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory for keys and other data"
          description: At 100 %, large streams refuse messages. Raise the memory limit, or purge a stream that `thebes doctor` lists.
      - alert: ThebesCertificateExpires
        expr: thebes_certificate_expiry_time_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: The {{ $labels.listener }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
          description: Replace the certificate, and reload the server.
      - alert: ThebesReloadRejected
        expr: thebes_config_rejected > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has rejected its configuration file, and keeps its previous users and certificates"
          description: Run `thebes doctor`, which names the error. Correct the file and reload, or restart the node.
      - alert: ThebesSeriesOmitted
        expr: thebes_omitted_streams + thebes_omitted_groups > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} streams and groups of {{ $labels.instance }} have no metrics"
          description: Raise the parameter `limit` of the scrape.

  - name: thebes-links
    rules:
      # A route that is down is ThebesMemberUnreachable.
      - alert: ThebesLinkDown
        expr: thebes_link_up{kind!="route"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The {{ $labels.kind }} link from {{ $labels.instance }} to {{ $labels.peer }} is down
          description: "`thebes cluster links` shows why the last attempt failed."
      - alert: ThebesRouteBridged
        expr: thebes_link_bridged > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reaches {{ $labels.peer }} only through a third node"
          description: Repair the network between the two before you stop another node.
      - alert: ThebesLinkFlapping
        expr: increase(thebes_link_reconnects_total[15m]) > 5
        labels: { severity: warning }
        annotations:
          summary: The {{ $labels.kind }} link from {{ $labels.instance }} to {{ $labels.peer }} keeps breaking
          description: The logs of both ends have the reasons. Check the network, and its firewalls and proxies.
      - alert: ThebesLinkSaturated
        expr: avg_over_time(thebes_link_saturated[5m]) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The {{ $labels.kind }} link from {{ $labels.instance }} to {{ $labels.peer }} is saturated
          description: Messages are late, and publishers may be slowed. Send less, or add bandwidth.
      - alert: ThebesLinkDropsMessages
        expr: increase(thebes_link_dropped_messages_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: The {{ $labels.kind }} link from {{ $labels.instance }} to {{ $labels.peer }} has lost messages
          description: The receiver has read too slowly or not at all. Check it and the network, or raise max_pending.

  - name: thebes-storage
    rules:
      - alert: ThebesDiskAlmostFull
        expr: thebes_disk_usable_bytes / thebes_disk_size_bytes < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is left for messages"
          description: Enlarge the volume, or shorten the retention of the largest stations.
      - alert: ThebesDiskWillBeFull
        expr: predict_linear(thebes_disk_usable_bytes[1h], 6 * 3600) < 0 or thebes_disk_usable_bytes / thebes_disk_size_bytes < 0.001
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.instance }} is full, or will be within six hours
          description: Enlarge the volume, or shorten the retention of the largest stations.
      - alert: ThebesStorageLimitWillBeReached
        expr: predict_linear(thebes_jetstream_storage[1h], 6 * 3600) > 0.98 * (thebes_storage_max > 0)
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has reached max_file_store, or will within six hours"
          description: "`thebes doctor` names the stations that grow, and the command that limits them."
      - alert: ThebesPublishesRefused
        expr: increase(thebes_publishes_refused_total[5m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses messages"
          description: Its disk, journal or memory is full, or a stream is damaged. Run `thebes doctor`.
      - alert: ThebesDamage
        expr: thebes_stations_in_doubt > 0 or thebes_catalogue_in_doubt > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Streams or the catalogue on {{ $labels.instance }} are damaged and read-only"
          description: "`thebes doctor` names them, and `thebes station recover` shows the loss."
      - alert: ThebesDamageUnrepaired
        expr: thebes_replicas_unrepairable > 0 or thebes_scrub_unrepaired > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has damage that it does not repair"
          description: "`thebes doctor` names it, and says what to do."
      - alert: ThebesDiskFaults
        expr: >-
          increase(thebes_log_reads_damaged_total[1h]) + increase(thebes_raft_segments_repaired_total[1h])
          + increase(thebes_log_disk_hangs_total[1h]) > 0 or increase(thebes_scrub_findings_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.instance }} has returned damaged data, or has hung
          description: Check the device and the kernel's log.
      - alert: ThebesSlowSync
        expr: histogram_quantile(0.99, rate(thebes_log_commit_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Syncs on {{ $labels.instance }} take {{ $value | humanizeDuration }}
          description: Every acknowledgement waits for one. Use a faster disk, or one that is not shared.

  # Only the leader of a stream has these series. `without` keeps an alert the same when the leader changes.
  - name: thebes-stations
    rules:
      - alert: ThebesGroupBehind
        expr: max without (instance, pod) (thebes_group_oldest_age_seconds) > 600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Group {{ $labels.group }} of {{ $labels.station }} is {{ $value | humanizeDuration }} behind
          description: Start more members. `thebes doctor` shows whether the group is stuck.
      - alert: ThebesGroupStuck
        expr: max without (instance, pod) (thebes_group_oldest_deliveries) >= 3
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Group {{ $labels.group }} of {{ $labels.station }} keeps failing on a message
          description: "`thebes doctor` names the message and the member."
      - alert: ThebesDeadLetters
        expr: max without (instance, pod) (increase(thebes_stream_failed_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.station }} has new dead letters"
          description: "`thebes dlq ls` lists them with their causes."
      - alert: ThebesDeadLettersDiscarded
        expr: max without (instance, pod) (increase(thebes_stream_dead_letters_discarded_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.station }} has discarded dead letters at a limit"
          description: "`thebes doctor` shows how to keep them."
      - alert: ThebesGroupStopped
        expr: max without (instance, pod) (thebes_group_stopped) > 0
        labels: { severity: critical }
        annotations:
          summary: Group {{ $labels.group }} of {{ $labels.station }} has stopped, because the dead letters are full
          description: "`thebes dlq ls` lists them; resend or remove them."
      - alert: ThebesTierFails
        expr: max without (instance, pod) (thebes_stream_tier_failing) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.station }} cannot use its tier"
          description: "`thebes doctor` shows the reason. New messages stay on the disks meanwhile."
      - alert: ThebesReplicaLags
        expr: max without (instance, pod) (thebes_stream_replica_lag_entries) > 1000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A replica of {{ $labels.station }} lacks {{ $value }} entries
          description: "`thebes cluster status` names the node. Check its disk and network."

  - name: thebes-flows
    rules:
      - alert: ThebesFlowWaits
        expr: max without (instance, pod) (thebes_flow_waiting) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Flow {{ $labels.flow }} waits for a target, a permission, a function or a connector
          description: "`thebes flow info` shows the reason."
      - alert: ThebesFlowBehind
        expr: max without (instance, pod) (thebes_flow_lag > 10000 or thebes_flow_source_lag > 10000)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Flow {{ $labels.flow }} has {{ $value }} messages to handle
          description: "`thebes flow info` shows whether it is paused, waits or is too slow."
      - alert: ThebesFlowWindowOverdue
        expr: max without (instance, pod) (thebes_flow_window_overdue_seconds) > 60
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Flow {{ $labels.flow }} does not close its windows in time
          description: "`thebes flow info` names the partition that keeps them open."
      - alert: ThebesFlowFails
        expr: max without (instance, pod) (increase(thebes_flow_failed_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: Flow {{ $labels.flow }} makes dead letters
          description: "`thebes dlq ls` lists them with their causes."
      - alert: ThebesGroupMissesMessages
        expr: max without (instance, pod) (increase(thebes_group_missed_total[1h])) > 0
        labels: { severity: critical }
        annotations:
          summary: Group {{ $labels.group }} has missed messages
          description: "Retention removed them before its ack. `thebes doctor` names the station."
      - alert: ThebesFlowMissesMessages
        expr: max without (instance, pod) (increase(thebes_flow_missed_total[1h])) > 0
        labels: { severity: critical }
        annotations:
          summary: Flow {{ $labels.flow }} has missed messages
          description: "Its source removed them first, or they were too large. Lengthen the retention of the source."
      - alert: ThebesFlowHoldsSourceDisk
        expr: max without (instance, pod) (thebes_flow_source_held_bytes) > 10 * 2^30
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Another system keeps {{ $value | humanize1024 }}B for flow {{ $labels.flow }}
          description: "Its disk fills until the flow continues or is removed. See `thebes flow info`."

  - name: thebes-backups-and-tiers
    rules:
      # For daily backups. An account has no series before its first backup.
      - alert: ThebesBackupOld
        expr: min without (instance, pod) (thebes_backup_age_seconds) > 26 * 3600
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The last verified backup of account {{ $labels.account }} is {{ $value | humanizeDuration }} old
          description: "`thebes backups status` shows it. Check the job that runs `thebes backup`."
      - alert: ThebesTierRequestsFail
        expr: increase(thebes_tier_failures_total[10m]) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Requests of {{ $labels.instance }} to tiers keep failing
          description: "`thebes tier test` checks a bucket and its credentials."
