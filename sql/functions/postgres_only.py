"""Names of functions that dsdb lacks.  Their error says "not supported", not "does not exist"."""

_NAMES = """
    array_fill array_sample array_shuffle
    xmlagg regexp_count regexp_instr regexp_substr
    convert_from convert_to convert similar_to_escape
    timeofday pg_column_size
    inet_client_addr txid_current
    range_agg int4range numrange tsrange daterange lower_inc upper_inc isempty crypt digest gen_salt get_byte
    set_byte ts_rank to_tsvector to_tsquery plainto_tsquery width_bucket_array setseed
    normalize is_normalized unistr netmask masklen network scale min_scale trim_scale
"""
POSTGRES_FUNCTIONS = frozenset(_NAMES.split())
