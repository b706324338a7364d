"""Names of the functions that released versions lacked.  A user's function of such a name wins over the built-in one."""

from dsdb.sql.types.function_names import INPUT_FUNCTIONS, OUTPUT_FUNCTIONS, SEND_FUNCTIONS

_SYNTAX = "json_scalar json_serialize json_array json_arrayagg json_exists json_value json_query json_table json_objectagg merge_action"
_NAMES = """
    json_agg_strict json_object_agg_strict json_object_agg_unique json_object_agg_unique_strict
    jsonb_agg_strict jsonb_object_agg_strict jsonb_object_agg_unique jsonb_object_agg_unique_strict
    uuidv4 uuidv7 uuid_extract_timestamp uuid_extract_version pg_input_is_valid pg_input_error_info pg_get_sequence_data
    array_sample array_shuffle array_sort array_reverse random_normal date_add date_subtract casefold crc32 crc32c to_bin to_oct
    erf erfc gamma lgamma system_user jsonb_populate_record_valid xmltext pg_basetype to_regtypemod unicode_assigned unicode_version
    pg_restore_relation_stats pg_restore_attribute_stats pg_clear_relation_stats pg_clear_attribute_stats
"""
NEWER_FUNCTIONS = frozenset(f"{_SYNTAX} {_NAMES}".split())
"""PostgreSQL has these only since version 16."""
_GEOMETRIC = """
    area bound_box box center circle diagonal diameter height isclosed ishorizontal isopen isparallel isperp isvertical line lseg npoints
    path pclose point polygon popen radius slope width
"""
GEOMETRIC_FUNCTIONS = frozenset(_GEOMETRIC.split())
_OTHERS = "cash_words xml_is_well_formed xml_is_well_formed_content xml_is_well_formed_document xmlagg xmlcomment xpath xpath_exists"
YIELDING_FUNCTIONS = NEWER_FUNCTIONS | GEOMETRIC_FUNCTIONS | {*_OTHERS.split(), "similar_escape"}
YIELDING_FUNCTIONS |= {*INPUT_FUNCTIONS, *OUTPUT_FUNCTIONS, *SEND_FUNCTIONS}
YIELDING_FUNCTIONS |= {"crypt", "gen_salt", "icount", "idx", "intset", "sort", "sort_asc", "sort_desc", "subarray", "ts_stat", "uniq"}
SYNTAX_CALLS = frozenset({"json", *_SYNTAX.split()})
"""These are syntax in PostgreSQL, so that `t.json` is no call there."""
