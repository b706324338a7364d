"""The settings of PostgreSQL that change nothing in dsdb, each written as `name:type[:unit]=value`.

A name with `+` is listed only as PostgreSQL 18, and one with `-` only as 15.

Invariants:
- A constant's value is true of dsdb, unless its description begins with "Without effect".  Then it is PostgreSQL's default, because tools
  compute with these numbers.
- A hint cannot change the result of a statement.
"""

OF_SERVER = {
    "Sessions that this node takes.": "max_connections:integer=1000",
    "The port that the client has connected to; 0 without TCP.": "port:integer=0",
    "Whether the connection uses TLS.": "ssl:bool=off",
    "How connections are encrypted.": """
        ssl_crl_dir:string= ssl_crl_file:string= ssl_dh_params_file:string= ssl_library:string=OpenSSL ssl_max_protocol_version:enum=
        ssl_min_protocol_version:enum=TLSv1.3 ssl_passphrase_command:string= ssl_passphrase_command_supports_reload:bool=off""",
    "Time in which a client must log in.": "authentication_timeout:integer:s=10",
    "No session is kept for superusers.": "superuser_reserved_connections:integer=0 +reserved_connections:integer=0",
    "Nodes remove old versions of rows, and renew statistics, by themselves.": "autovacuum:bool=on",
    "Commits are synced to disk, and stored data is checked when it is read.": """
        data_checksums:bool=on data_sync_retry:bool=off fsync:bool=on ignore_invalid_pages:bool=off""",
    "The unit of sizes that are given in pages.": "block_size:integer=8192",
    "Arguments of a function that tools should use.": "max_function_args:integer=100",
    "All extensions are built in.": """
        shared_preload_libraries:string=pg_stat_statements""",
    "Raft replicates the data, so there are no standbys or archives.": """
        archive_cleanup_command:string= archive_command:string= archive_library:string= archive_mode:enum=off
        archive_timeout:integer:s=0 hot_standby:bool=off hot_standby_feedback:bool=off
        primary_conninfo:string=
        primary_slot_name:string= -promote_trigger_file:string= recovery_end_command:string= recovery_min_apply_delay:integer:ms=0
        recovery_prefetch:enum=off recovery_target:string= recovery_target_lsn:string= recovery_target_name:string=
        recovery_target_time:string= recovery_target_xid:string= restore_command:string= synchronous_standby_names:string=
        -vacuum_defer_cleanup_age:integer=0 wal_keep_size:integer:MB=0 wal_receiver_create_temp_slot:bool=off +summarize_wal:bool=off
        +sync_replication_slots:bool=off +synchronized_standby_slots:string=""",
    "Publications and replication slots are always available.": """
        max_replication_slots:integer=100 max_wal_senders:integer=100 wal_level:enum=logical""",
    "Each subscription is one job, which needs no workers.": """
        max_logical_replication_workers:integer=0 max_sync_workers_per_subscription:integer=0
        +max_parallel_apply_workers_per_subscription:integer=0""",
    "There are no prepared transactions.": "max_prepared_transactions:integer=0",
    "There is no shared memory.": """
        huge_page_size:integer:kB=0 huge_pages:enum=off min_dynamic_shared_memory:integer:MB=0 shared_buffers:integer:8kB=0
        shared_memory_size:integer:MB=0 shared_memory_size_in_huge_pages:integer=-1 wal_buffers:integer:8kB=0
        +commit_timestamp_buffers:integer:8kB=0 +huge_pages_status:enum=off +multixact_member_buffers:integer:8kB=0
        +multixact_offset_buffers:integer:8kB=0 +notify_buffers:integer:8kB=0 +num_os_semaphores:integer=0
        +serializable_buffers:integer:8kB=0 +subtransaction_buffers:integer:8kB=0 +transaction_buffers:integer:8kB=0""",
    "Nodes listen on TCP only, and announce nothing.": """
        bonjour:bool=off bonjour_name:string= unix_socket_directories:string= unix_socket_group:string=""",
    "What the statistics views show.": """
        track_activity_query_size:integer:B=1000 track_commit_timestamp:bool=off""",
    "The node's log does not have this.": """
        log_autovacuum_min_duration:integer:ms=-1 log_checkpoints:bool=off log_connections:bool=off log_disconnections:bool=off
        log_hostname:bool=off log_recovery_conflict_waits:bool=off log_startup_progress_interval:integer:ms=0
        logging_collector:bool=off +trace_connection_negotiation:bool=off""",
    "There is no such limit.": "-old_snapshot_threshold:integer:min=-1 +idle_replication_slot_timeout:integer:s=0",
    "dsdb does not have this feature.": """
        cluster_name:string= -db_user_namespace:bool=off debug_assertions:bool=off ignore_system_indexes:bool=off
        jit_debugging_support:bool=off jit_profiling_support:bool=off krb_caseins_users:bool=off post_auth_delay:integer:s=0
        pre_auth_delay:integer:s=0 restart_after_crash:bool=off +allow_alter_system:bool=off +debug_io_direct:string=
        +gss_accept_delegation:bool=off +oauth_validator_libraries:string= +send_abort_for_crash:bool=off +send_abort_for_kill:bool=off""",
    "Without effect: dsdb has no such parameter.": """
        autovacuum_analyze_scale_factor:real=0.1 autovacuum_analyze_threshold:integer=50 autovacuum_freeze_max_age:integer=200000000
        autovacuum_max_workers:integer=3 autovacuum_multixact_freeze_max_age:integer=400000000 autovacuum_naptime:integer:s=60
        autovacuum_vacuum_cost_delay:real:ms=2 autovacuum_vacuum_cost_limit:integer=-1 autovacuum_vacuum_insert_scale_factor:real=0.2
        autovacuum_vacuum_insert_threshold:integer=1000 autovacuum_vacuum_scale_factor:real=0.2 autovacuum_vacuum_threshold:integer=50
        autovacuum_work_mem:integer:kB=-1 bgwriter_delay:integer:ms=200 bgwriter_flush_after:integer:8kB=64
        bgwriter_lru_maxpages:integer=100 bgwriter_lru_multiplier:real=2 checkpoint_completion_target:real=0.9
        checkpoint_flush_after:integer:8kB=32 checkpoint_timeout:integer:s=300 checkpoint_warning:integer:s=30
        full_page_writes:bool=on max_locks_per_transaction:integer=64 max_pred_locks_per_page:integer=2
        max_pred_locks_per_relation:integer=-2 max_pred_locks_per_transaction:integer=64 max_slot_wal_keep_size:integer:MB=-1
        max_standby_archive_delay:integer:ms=30000 max_standby_streaming_delay:integer:ms=30000 max_wal_size:integer:MB=1024
        max_worker_processes:integer=8 min_wal_size:integer:MB=80 recovery_target_action:enum=pause recovery_target_inclusive:bool=on
        recovery_target_timeline:string=latest remove_temp_files_after_crash:bool=on segment_size:integer:8kB=131072
        -trace_recovery_messages:enum=log unix_socket_permissions:integer=511 wal_block_size:integer=8192
        wal_decode_buffer_size:integer:B=524288 wal_log_hints:bool=off wal_receiver_status_interval:integer:s=10
        wal_receiver_timeout:integer:ms=60000 wal_retrieve_retry_interval:integer:ms=5000 wal_segment_size:integer:B=16777216
        wal_writer_delay:integer:ms=200 wal_writer_flush_after:integer:8kB=128 data_directory_mode:integer=0700
        +autovacuum_vacuum_max_threshold:integer=100000000 +autovacuum_worker_slots:integer=16 +io_max_combine_limit:integer:8kB=16
        +io_max_concurrency:integer=-1 +io_method:enum=worker +io_workers:integer=3 +max_active_replication_origins:integer=10
        +max_notify_queue_pages:integer=1048576 +wal_summary_keep_time:integer:min=14400""",
}
"""Constants that no session can set, by their description.  A gateway gives its sessions their own values of the first three."""

OF_SESSIONS = {
    "Commits are synced to disk, and stored data is checked when it is read.": """
        ignore_checksum_failure:bool=off zero_damaged_pages:bool=off""",
    "All extensions are built in.": """
        local_preload_libraries:string= session_preload_libraries:string=""",
    "What the statistics views show.": """
        compute_query_id:enum=auto stats_fetch_consistency:enum=none track_activities:bool=on track_counts:bool=on
        track_functions:enum=none track_io_timing:bool=off track_wal_io_timing:bool=off +track_cost_delay_timing:bool=off""",
    "The node's log does not have this.": """
        backtrace_functions:string= debug_print_parse:bool=off debug_print_plan:bool=off debug_print_rewritten:bool=off
        log_duration:bool=off log_executor_stats:bool=off log_lock_waits:bool=off log_min_duration_sample:integer:ms=-1
        log_min_error_statement:enum=panic log_parameter_max_length:integer:B=0 log_parameter_max_length_on_error:integer:B=0
        log_parser_stats:bool=off log_planner_stats:bool=off log_replication_commands:bool=off log_statement_stats:bool=off
        log_temp_files:integer:kB=-1 log_transaction_sample_rate:real=0 trace_notify:bool=off trace_sort:bool=off
        +log_lock_failures:bool=off""",
    "There is no such limit.": """
        gin_fuzzy_search_limit:integer=0 temp_file_limit:integer:kB=-1""",
    "Rounds of hashing for a new password.": "+scram_iterations:integer=4096",
    "How texts of SQL and of times are read.": """
        backslash_quote:enum=safe_encoding timezone_abbreviations:string=Default transform_null_equals:bool=off""",
    "dsdb does not have this feature.": """
        allow_in_place_tablespaces:bool=off allow_system_table_mods:bool=off debug_discard_caches:integer=0 exit_on_error:bool=off
        jit_dump_bitcode:bool=off lo_compat_privileges:bool=off temp_tablespaces:string= update_process_title:bool=off
        default_with_oids:bool=off ssl_renegotiation_limit:integer=0""",
    "Without effect: dsdb has no such parameter.": """
        debug_pretty_print:bool=on log_statement_sample_rate:real=1 wal_consistency_checking:string= wal_init_zero:bool=on
        wal_recycle:bool=on""",
}
"""Constants that a session may set to the value that they have."""

PATHS = frozenset({"config_file", "data_directory", "external_pid_file", "hba_file", "ident_file", "log_directory", "log_filename"})
"""Settings that PostgreSQL shows only to privileged roles, so tools expect to be refused.  An empty path would mean the root to them."""

HINTS = """
    backend_flush_after:integer:8kB=0/0,256 client_connection_check_interval:integer:ms=0/0,2147483647 commit_delay:integer=0/0,100000
    commit_siblings:integer=5/0,1000 constraint_exclusion:enum=partition/partition,on,off default_toast_compression:enum=pglz/pglz,lz4
    -force_parallel_mode:enum=off/off,on,regress geqo_effort:integer=5/1,10 geqo_generations:integer=0/0,2147483647
    geqo_pool_size:integer=0/0,2147483647 geqo_seed:real=0/0,1 geqo_selection_bias:real=2/1.5,2 geqo_threshold:integer=12/2,2147483647
    gin_pending_list_limit:integer:kB=4096/64,2147483647 jit_expressions:bool=on jit_inline_above_cost:real=500000/-1,1e308
    jit_optimize_above_cost:real=500000/-1,1e308 jit_tuple_deforming:bool=on logical_decoding_work_mem:integer:kB=65536/64,2147483647
    maintenance_io_concurrency:integer=10/0,1000 max_stack_depth:integer:kB=2048/100,2147483647
    min_parallel_index_scan_size:integer:8kB=64/0,715827882 min_parallel_table_scan_size:integer:8kB=1024/0,715827882
    parallel_leader_participation:bool=on recursive_worktable_factor:real=10/0.001,1e+06 tcp_keepalives_count:integer=3/0,2147483647
    tcp_keepalives_idle:integer:s=10/0,2147483647 tcp_keepalives_interval:integer:s=5/0,2147483647
    tcp_user_timeout:integer:ms=0/0,2147483647 vacuum_cost_limit:integer=200/1,10000 vacuum_cost_page_dirty:integer=20/0,10000
    vacuum_cost_page_hit:integer=1/0,10000 vacuum_cost_page_miss:integer=2/0,10000 vacuum_failsafe_age:integer=1600000000/0,2100000000
    vacuum_freeze_min_age:integer=50000000/0,1000000000 vacuum_freeze_table_age:integer=150000000/0,2000000000
    vacuum_multixact_failsafe_age:integer=1600000000/0,2100000000 vacuum_multixact_freeze_min_age:integer=5000000/0,1000000000
    vacuum_multixact_freeze_table_age:integer=150000000/0,2000000000 wal_compression:enum=off/pglz,lz4,zstd,on,off
    wal_skip_threshold:integer:kB=2048/0,2147483647 +debug_logical_replication_streaming:enum=buffered/buffered,immediate
    +debug_parallel_query:enum=off/off,on,regress +enable_distinct_reordering:bool=on +enable_group_by_reordering:bool=on
    +enable_presorted_aggregate:bool=on +enable_self_join_elimination:bool=on +event_triggers:bool=on +file_copy_method:enum=copy/copy,clone
    +icu_validation_level:enum=warning/disabled,debug5,debug4,debug3,debug2,debug1,log,notice,warning,error
    +io_combine_limit:integer:8kB=16/1,128 +md5_password_warnings:bool=on +vacuum_buffer_usage_limit:integer:kB=2048/0,16777216
    +vacuum_max_eager_freeze_failure_rate:real=0.03/0,1 +vacuum_truncate:bool=on"""
"""Settings that take all of PostgreSQL's values, without an effect.  After the slash stand the bounds of a number, or an enum's words."""
