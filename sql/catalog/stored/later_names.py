"""Finds the built-in functions, types and collations in a stored text that a released version lacks.

A node of such a version cannot bind the text.  So it could not write to a table with such a CHECK, nor read one with such an index.

Not here: new operators, and new arguments of old functions, whose operands have no new type.
"""

import re

from dsdb.sql.catalog.code.collations import FORMAT_OF_COLLATIONS
from dsdb.sql.catalog.code.extensions import EXTENSION_OF_FUNCTION
from dsdb.sql.types.sql_type import DEFINITIONS

_BUILT_IN = """
    abbrev array_fill array_to_tsvector broadcast convert convert_from convert_to current_query elem_contained_by_multirange
    elem_contained_by_range family get_byte get_current_ts_config hashtext hashtextextended host hostmask inet_client_addr
    inet_client_port inet_merge inet_same_family inet_server_addr inet_server_port is_normalized isempty json_to_tsvector
    jsonb_to_tsvector like_escape lower_inc lower_inf macaddr8_set7bit masklen min_scale multirange multirange_adjacent_multirange
    multirange_adjacent_range multirange_after_multirange multirange_after_range multirange_before_multirange multirange_before_range
    multirange_contained_by_multirange multirange_contained_by_range multirange_contains_elem multirange_contains_multirange
    multirange_contains_range multirange_intersect multirange_minus multirange_overlaps_multirange multirange_overlaps_range
    multirange_overleft_multirange multirange_overleft_range multirange_overright_multirange multirange_overright_range multirange_union
    netmask network network_overlap network_sub network_subeq network_sup network_supeq normalize num_nonnulls num_nulls numnode
    pg_client_encoding pg_conf_load_time pg_current_xact_id pg_current_xact_id_if_assigned pg_export_snapshot
    pg_get_function_arg_default pg_notification_queue_usage pg_notify pg_postmaster_start_time pg_trigger_depth phraseto_tsquery
    plainto_tsquery querytree range_adjacent range_adjacent_multirange range_after range_after_multirange range_agg range_before
    range_before_multirange range_contained_by range_contained_by_multirange range_contains range_contains_elem
    range_contains_multirange range_intersect range_intersect_agg range_merge range_minus range_overlaps range_overlaps_multirange
    range_overleft range_overleft_multirange range_overright range_overright_multirange range_union regexp_count regexp_instr
    regexp_substr scale set_byte set_masklen setweight sha224 sha384 sha512 similar_to_escape strip to_regprocedure to_tsquery
    to_tsvector trim_scale ts_delete ts_filter ts_headline ts_lexize ts_rank ts_rank_cd tsquery_and tsquery_not tsquery_or
    tsquery_phrase tsvector_concat tsvector_to_array txid_current_if_assigned unistr upper_inc upper_inf websearch_to_tsquery"""
_FORMAT_OF_FUNCTION = dict.fromkeys((*_BUILT_IN.split(), *EXTENSION_OF_FUNCTION), 3)
"""The format of the catalogue since which nodes have a function.  A new function is added here with `formats.CLUSTER`."""
_FIRST_COLLATIONS = frozenset({"C", "POSIX", "default", "ucs_basic"})
_TYPES = {word: name for name, each in sorted(DEFINITIONS.items(), reverse=True) for word in (each.entry.name, each.sql_name)}
_NAME = re.compile(
    r"""COLLATE "?(?P<collation>[\w.@=-]+)"?|"""
    r"""::(?P<type>time(?:\(\d\))? with time zone|\w+\b(?!\.))|(?<!\.)\b(?P<function>\w+)\(|"""
    r"""'(?:[^']|'')*'|"(?:[^"]|"")*\""""
)
"""One of these names, or a literal or quoted name, inside which there is none."""


def has_later_names(text: str, format: int, last_type: int) -> bool:
    """Tell whether the release of a format lacks something that a stored text names.  last_type: its highest `TypeName`."""
    for match in _NAME.finditer(text):
        if _FORMAT_OF_FUNCTION.get(match["function"], 0) > format:
            return True
        if format < FORMAT_OF_COLLATIONS and match["collation"] and match["collation"] not in _FIRST_COLLATIONS:
            return True
        if _TYPES.get(re.sub(r"\(\d\)", "", match["type"] or match["function"] or ""), 0) > last_type:
            return True
    return False
