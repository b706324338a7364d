"""The virtual tables that nodes of version 3 of the cluster lack, so that they cannot read a view on one."""

_NAMES = """
    collation_character_set_applicability column_column_usage column_options data_type_privileges foreign_data_wrapper_options
    foreign_data_wrappers foreign_server_options foreign_servers foreign_table_options pg_backend_memory_contexts pg_config
    pg_file_settings pg_hba_file_rules pg_ident_file_mappings pg_largeobject pg_replication_origin pg_replication_origin_status
    pg_shmem_allocations pg_stat_archiver pg_stat_bgwriter pg_stat_database_conflicts pg_stat_progress_analyze pg_stat_progress_basebackup
    pg_stat_progress_cluster pg_stat_progress_copy pg_stat_progress_create_index pg_stat_progress_vacuum pg_stat_recovery_prefetch
    pg_stat_replication_slots pg_stat_slru pg_stat_subscription pg_stat_subscription_stats pg_stat_sys_indexes pg_stat_sys_tables
    pg_stat_user_functions pg_stat_wal pg_stat_wal_receiver pg_stat_xact_all_tables pg_stat_xact_sys_tables pg_stat_xact_user_functions
    pg_stat_xact_user_tables pg_statio_all_indexes pg_statio_all_sequences pg_statio_sys_indexes pg_statio_sys_sequences
    pg_statio_sys_tables pg_statio_user_indexes pg_statio_user_sequences pg_statistic pg_statistic_ext_data pg_stats_ext
    pg_stats_ext_exprs pg_subscription_rel pg_timezone_abbrevs role_udt_grants transforms udt_privileges user_mapping_options
    user_mappings
"""
LATER_RELATIONS = frozenset(_NAMES.split())
"""Of pg_catalog and information_schema."""
FIRST_CALLABLE = frozenset({"pg_available_extensions", "pg_get_keywords", "pg_timezone_names"})
"""The only tables that they also know as functions."""
