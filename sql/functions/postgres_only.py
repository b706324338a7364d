"""Names of functions that dsdb lacks.  Their error says "not supported", not "does not exist"."""

_NAMES = """
    array_sample array_shuffle xmlagg
    txid_current_snapshot txid_snapshot_xmin txid_snapshot_xmax txid_snapshot_xip txid_visible_in_snapshot txid_status
    pg_current_snapshot pg_snapshot_xmin pg_snapshot_xmax pg_snapshot_xip pg_visible_in_snapshot pg_xact_status
    crypt gen_salt
    encrypt decrypt encrypt_iv decrypt_iv pgp_sym_encrypt pgp_sym_decrypt pgp_pub_encrypt pgp_pub_decrypt armor dearmor
    ts_rewrite ts_stat
    sind cosd tand cotd asind acosd atand atan2d to_ascii pg_size_bytes pg_sleep_for pg_sleep_until row_security_active
    oidvectortypes pg_describe_object pg_identify_object pg_sequence_last_value
    hstore_cmp hstore_eq hstore_ne hstore_lt hstore_le hstore_gt hstore_ge hstore_hash hstore_hash_extended hstore_version_diag
    ltree_cmp ltree_eq ltree_ne ltree_lt ltree_le ltree_gt ltree_ge ltree_isparent ltree_risparent ltree_addltree ltree_addtext
    ltree_textadd ltq_rregex lt_q_rregex ltxtq_exec ltxtq_rexec overlaps
"""
POSTGRES_FUNCTIONS = frozenset(_NAMES.split())
