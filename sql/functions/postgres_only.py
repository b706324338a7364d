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
"""
POSTGRES_FUNCTIONS = frozenset(_NAMES.split())
