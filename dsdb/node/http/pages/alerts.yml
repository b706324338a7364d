# Alert rules for Prometheus.  Scrape every node's /metrics under one job, here `dsdb`.
groups:
  - name: dsdb
    rules:
      - alert: DsdbNodeDown
        expr: up{job="dsdb"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Ranges with three replicas are served elsewhere. A second lost node can stop them."
      - alert: DsdbLinkBroken
        expr: dsdb_links_broken > 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} reaches another node only through a third"
          description: "Its log names both. Mend the network: a lost relay can stop ranges."
      - alert: DsdbRangesWithoutQuorum
        expr: dsdb_ranges_without_quorum > 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} sees {{ $value }} ranges without a quorum"
          description: "Statements that need them fail. Start the nodes that are down, mend the network, or free disk space."
      - alert: DsdbRangesUnderReplicated
        expr: max by (job) (dsdb_ranges_under_replicated) > 0
        for: 10m
        annotations:
          summary: "{{ $value }} ranges are short of replicas"
          description: "Another failure may stop them. Start the node that is down, or add one. SHOW JOBS lists the repairs under way."
      - alert: DsdbReplicasBehind
        expr: max by (job) (dsdb_replicas_behind) > 0
        for: 15m
        annotations:
          summary: "{{ $value }} replicas on live nodes are not up to date"
          description: "Their ranges pause if another node fails. Stop no node, and look for a slow disk or link."
      - alert: DsdbSyncsSlow
        expr: rate(dsdb_disk_sync_seconds_total[5m]) / rate(dsdb_disk_syncs_total[5m]) > 0.05
        for: 10m
        annotations:
          summary: "Syncs at {{ $labels.instance }} take more than 50 ms on average"
          description: "Commits wait for them. The disk is failing, throttled or shared, or the node is overloaded."
      - alert: DsdbReadsSlow
        expr: rate(dsdb_disk_read_seconds_total[5m]) / rate(dsdb_disk_reads_total[5m]) > 0.01
        for: 10m
        annotations:
          summary: "Reads from the disk of {{ $labels.instance }} take more than 10 ms on average"
          description: "Statements that miss the caches wait for them. Check the disk, or give the node more memory."
      - alert: DsdbDiskSpaceLow
        expr: dsdb_disk_free_bytes / dsdb_disk_size_bytes < 0.15
        for: 5m
        annotations:
          summary: "Less than 15% of the disk of {{ $labels.instance }} is free"
          description: "A node with a full disk takes no writes. Free some space, enlarge the disk, or add nodes."
      - alert: DsdbDiskAtReserve
        expr: dsdb_store_disk_at_reserve == 1
        for: 30s
        annotations:
          summary: "The disk of {{ $labels.instance }} has only its reserve left"
          description: "Inserts and updates fail if that holds for most replicas of a range. Free some space, or drop a table."
      - alert: DsdbDiskRefusesWrites
        expr: dsdb_store_refuses_writes == 1
        for: 30s
        annotations:
          summary: "{{ $labels.instance }} takes no writes"
          description: "Other nodes have taken its leases. Its /health says whether its disk is full or slow, or it is overloaded."
      - alert: DsdbNodeSlow
        expr: dsdb_store_slow == 1
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} is much slower than the other nodes"
          description: "It gives its leases away. dsdb node ls says whether its process or its disk stalls."
      - alert: DsdbReplicasDiffer
        expr: dsdb_store_check_alarms > 0
        annotations:
          summary: "Replicas differ, and none has a majority"
          description: "dsdb changes nothing. The node's log names the range; check the disks."
      - alert: DsdbReplicaQuarantined
        expr: dsdb_store_replicas_quarantined > 0
        for: 5m
        annotations:
          summary: "A damaged replica on {{ $labels.instance }} is not replaced"
          description: "No other replica of its range is good, or too few nodes are there."
      - alert: DsdbOverloaded
        expr: dsdb_loop_lag_p99_seconds > 0.1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} is overloaded"
          description: "It may lose leases. system.statement_statistics shows what takes the time."
      - alert: DsdbTransactionsQueue
        expr: dsdb_admission_waiting > 0
        for: 5m
        annotations:
          summary: "Transactions wait for admission at {{ $labels.instance }}"
          description: "It, or a leaseholder, works at its capacity. Add nodes, or make the pools smaller."
      - alert: DsdbRefusesStatements
        expr: increase(dsdb_statements_refused_total[5m]) > 0
        annotations:
          summary: "{{ $labels.instance }} refuses statements (53000)"
          description: "It has more work than it bears. Add nodes, or send less."
      - alert: DsdbStatementsSlow
        expr: histogram_quantile(0.9, rate(dsdb_statement_duration_seconds_bucket[5m])) > 1 and rate(dsdb_statements_total[5m]) > 1
        for: 10m
        annotations:
          summary: "A tenth of the statements at {{ $labels.instance }} take more than a second"
          description: "system.statement_statistics shows which, and system.locks whether they wait for locks."
      - alert: DsdbManyConflicts
        expr: rate(dsdb_statement_conflicts_total[5m]) / rate(dsdb_statements_total[5m]) > 0.05
        for: 10m
        annotations:
          summary: "More than 5% of the statements at {{ $labels.instance }} fail with a conflict"
          description: "Transactions compete for the same rows. Shorten them, or lock the rows first with SELECT … FOR UPDATE."
      - alert: DsdbOldTransaction
        expr: dsdb_oldest_transaction_seconds > 1800
        for: 1m
        annotations:
          summary: "A transaction at {{ $labels.instance }} has been open for more than 30 minutes"
          description: "It keeps its locks, and old versions of rows pile up in its database. system.transactions shows it, and CANCEL SESSION ends it."
      - alert: DsdbLeasesMove
        expr: rate(dsdb_store_lease_changes_total[10m]) > 0.5
        for: 30m
        annotations:
          summary: "Leases move all the time at {{ $labels.instance }}"
          description: "SELECT happened_at, what FROM system.events says why."
      - alert: DsdbOutcomesUnknown
        expr: increase(dsdb_txn_unknown_outcomes_total[15m]) > 0
        annotations:
          summary: "Clients of {{ $labels.instance }} got 40003"
          description: "Nodes or connections were lost during commits. Applications must look before they repeat."
      - alert: DsdbBackgroundTaskFails
        expr: increase(dsdb_task_failures_total[15m]) > 3
        annotations:
          summary: "Task {{ $labels.task }} of {{ $labels.instance }} fails again and again"
          description: "The node's log has the traceback. Please report it."
      - alert: DsdbSessionsNearLimit
        expr: dsdb_sessions > 900
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} of 1,000 sessions"
          description: "Use a pool, or spread the clients over the nodes."
      - alert: DsdbCertificateExpires
        expr: dsdb_certificate_expires_seconds - time() < 14 * 86400
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within two weeks"
          description: "dsdb cert create-node … --overwrite makes a new one; no restart is needed."
      # A node forgets its last backup when it restarts; max_over_time does not.  The limit of 26 hours suits daily backups.
      - alert: DsdbNoRecentBackup
        expr: time() - max by (job) (max_over_time(dsdb_backup_last_success_seconds[26h])) > 26 * 3600
        for: 1h
        annotations:
          summary: "No backup was completed in the last 26 hours"
          description: "SHOW SCHEDULES says why a schedule fails. CREATE SCHEDULE makes one."
      - alert: DsdbBackupFailed
        expr: increase(dsdb_backups_failed_total[1h]) > 0
        annotations:
          summary: "A backup failed at {{ $labels.instance }}"
          description: "Its client got the error. For a scheduled one, SHOW SCHEDULES has it."
      - alert: DsdbScheduleFails
        expr: max by (job, schedule) (dsdb_schedule_failed) == 1
        for: 5m
        annotations:
          summary: "The backups of schedule {{ $labels.schedule }} fail"
          description: "SHOW SCHEDULES says why."
      - alert: DsdbScheduleOverdue
        expr: max by (job, schedule) (dsdb_schedule_overdue_seconds) > 4 * 3600
        for: 5m
        annotations:
          summary: "The backup of schedule {{ $labels.schedule }} has been due for more than four hours"
          description: "It is slow or hangs. SHOW JOBS has its progress."
      - alert: DsdbCronJobFailed
        expr: increase(dsdb_cron_runs_failed_total[1h]) > 0
        annotations:
          summary: "A job of pg_cron failed at {{ $labels.instance }}"
          description: "The node's log names the job and its database, where cron.job_run_details has the error."
      - alert: DsdbChangefeedFailed
        expr: max by (job, changefeed, job_id) (dsdb_changefeed_failed) == 1
        annotations:
          summary: "Changefeed {{ $labels.changefeed }} has failed"
          description: "It sends nothing until you resume it. SHOW JOBS says why."
      - alert: DsdbChangefeedLags
        expr: max by (job, changefeed, job_id) (dsdb_changefeed_lag_seconds - dsdb_changefeed_interval_seconds unless dsdb_changefeed_paused + dsdb_changefeed_failed > 0) > 300
        for: 5m
        annotations:
          summary: "Changefeed {{ $labels.changefeed }} is more than five minutes late"
          description: "Its sink is slow or does not answer, and old versions of rows pile up. SHOW JOBS has the last error."
      - alert: DsdbSubscriptionFailed
        expr: max by (job, subscription, oid) (dsdb_subscription_state{state="failed"}) == 1
        annotations:
          summary: "Subscription {{ $labels.subscription }} has met a conflict or a changed table"
          description: "It applies nothing, and the log of its source piles up. system.subscriptions has the error and the next step."
      - alert: DsdbSubscriptionLags
        expr: max by (job, subscription, oid) (dsdb_subscription_lag_seconds) > 300 and max by (job, subscription, oid) (dsdb_subscription_state{state="following"}) + max by (job, subscription, oid) (dsdb_subscription_state{state="incomplete"}) + max by (job, subscription, oid) (dsdb_subscription_state{state="retrying"}) == 1
        for: 5m
        annotations:
          summary: "Subscription {{ $labels.subscription }} is more than five minutes behind"
          description: "Its source does not answer, or writes faster than it applies. system.subscriptions has the last error."
      - alert: DsdbReplicationSlotLags
        expr: max by (job, slot) (dsdb_replication_slot_lag_seconds unless dsdb_replication_slot_lost > 0) > 900
        for: 5m
        annotations:
          summary: "Replication slot {{ $labels.slot }} is more than 15 minutes behind"
          description: "Its consumer is gone, slow or stuck, and old versions of rows pile up. Drop the slot if nobody needs it."
      - alert: DsdbReplicationSlotLost
        expr: max by (job, slot) (dsdb_replication_slot_lost) == 1
        annotations:
          summary: "Replication slot {{ $labels.slot }} is lost"
          description: "It fell further behind than version_hold allows. Drop it, and let its consumer copy the tables again."
      - alert: DsdbMigrationMissesTables
        expr: max by (job, database) (dsdb_migration_unfollowed_tables) > 0
        for: 1m
        annotations:
          summary: "Database {{ $labels.database }} has new tables whose rows do not reach the other server"
          description: "system.migrations names them. Create them on both servers, and run dsdb migrate without options."
      - alert: DsdbWayBackStuck
        expr: max by (job, database) (dsdb_migration_way_back_stuck) == 1
        for: 2m
        annotations:
          summary: "PostgreSQL does not apply the changes of database {{ $labels.database }}"
          description: "dsdb migrate --switch-back is not possible. The log of PostgreSQL says why; dsdb migrate --check has the next step."
