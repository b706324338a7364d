"""Finds the indexes whose entries a released version computed with a function that gave other results.

Version 86c58855 returned 'numeric' for jsonb_typeof('1').  So its index `WHERE jsonb_typeof(d) = 'number'` has no entries, and a query
that read it would miss rows.

Invariants:
- Queries do not read an outdated index.  Writes maintain it, and REINDEX makes it right.
"""

import re

import msgspec

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.catalog.code.named_types import types_within
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.stored.indexed_routines import indexed_routine_ids, reached
from dsdb.sql.types.sql_type import SqlType, TypeName

_CORRECTED = deferrable_pattern(r"jsonb?_typeof|jsonb_path_|@\?|@@|make_timestamptz|\bFF[1-6]\b|\bMSK\b", re.IGNORECASE)
"""What the texts of such expressions contain.  A name that merely looks so costs speed until REINDEX, never a row."""
_PARSED_OTHERWISE = deferrable_pattern(r"\b(?:OPERATOR|like)\s*\(|~~|\^@|!~\*?\s*(?:ANY|ALL|SOME)\b", re.IGNORECASE)
"""The same for the bodies of users' functions: b55d6884 gave these forms another precedence or meaning."""
_CORRECTED_IN_5 = deferrable_pattern(r"regexp_|~\*(?<!~~\*)|\(\?[a-z]*i|\bsubstring\s*\((?![^,()']*(?:,|\sFROM)\s*\d)", re.IGNORECASE)
"""The same for 96ead508, which chose other groups of regular expressions, and ignored the case of more letters."""
_MATCHES = deferrable_pattern(r"~|\b(?:I?LIKE|SIMILAR|RLIKE|REGEXP)\b", re.IGNORECASE)
_COLLATED_MATCHES = deferrable_pattern(r"~\*|(?<!~)~(?!~)|\b(?:ILIKE|SIMILAR|RLIKE|REGEXP)\b", re.IGNORECASE)
"""The operators in which 96ead508 ignored the collation.  For CITEXT they are `_MATCHES`."""
_READING = r'(?<!\w){}"?\)?(?:::| AS )(?:\w[\w ]*\[\]|tsvector|tsquery)'
"""The casts of a column of text in which 96ead508 took other characters for blanks."""
_ORDERING = deferrable_pattern(r"(?<![-<>@#])[<>](?![-<>@])|\b(?:BETWEEN|greatest|least|min|max|array_sort|ORDER)\b", re.IGNORECASE)
_PADDED_CAST = deferrable_pattern(r"\bCHAR(?:ACTER)?\b(?! VARYING)", re.IGNORECASE)
_NOT_EQUATED = r'(?<!\w){}(?!\w|"?\s*(?:=|<>|!=|(?:NOT|IN|IS|I?LIKE)\b(?! BETWEEN)))'
"""96ead508 ordered CHAR(n) with its padding.  That needs `_ORDERING`, and such a cast or a column that is not just tested for equality."""
_BYTE_CAST = deferrable_pattern(r'(?:::| AS )"char"(?<!\'::"char")', re.IGNORECASE)
_INT_CAST = deferrable_pattern(r"(?:::| AS )int(?:eger|4)?\b", re.IGNORECASE)
"""96ead508 cast between "char" and INT by the digit, not by the code of the character."""
_FORMAT_OF_PATTERNS = 5
_ROW_BETWEEN = deferrable_pattern(r"\)\s*(?:NOT\s+)?BETWEEN\s*(?:A?SYMMETRIC\s*)?(?:[(\s]*ROW\s*\(|\([^,]*,)", re.IGNORECASE)
"""bc673a44 compared such rows as whole values, in which a NULL field is the greatest."""
_BUCKET = deferrable_pattern("width_bucket", re.IGNORECASE)
"""bc673a44 put some values at the edge of a bucket into its neighbour."""
_FORMAT_OF_ROW_BETWEEN = 6
_QUOTING = deferrable_pattern(r"(?i:quote_ident)|%[-*$0-9]*I")
"""75e770a5 quoted some names that need no quotes."""
_TO_CHAR = deferrable_pattern("to_char", re.IGNORECASE)
_DATE_FORMAT = deferrable_pattern(r"'(?:YYYY|MM|DD|HH24|MI|SS|[-/:. T])+'", re.IGNORECASE)
"""75e770a5 gave other results for some formats of numbers and intervals, but not for these."""
_FORMAT_OF_TO_CHAR = 7


def _texts(index: IndexDescriptor) -> list[str]:
    return [*filter(None, [index.predicate]), *(key.text for key in index.expressions)]


def _bodies(index: IndexDescriptor, catalog: CatalogSnapshot | None) -> list[str]:
    routines = () if catalog is None else map(catalog.routine_by_id, reached(indexed_routine_ids(index), catalog))
    return [each.body for each in routines if each is not None]


def _orders_padded(table: TableDescriptor, text: str) -> bool:
    padded = (
        column.name for column in table.columns if any(each.definition.is_padded and each.length for each in types_within(column.type))
    )
    is_named = (re.search(_NOT_EQUATED.format(re.escape(name)), text, re.IGNORECASE) for name in padded)
    return bool(_ORDERING.search(text) and (_PADDED_CAST.search(text) or any(is_named)))


def _has_corrected_patterns(table: TableDescriptor, index: IndexDescriptor, bodies: list[str]) -> bool:
    if not _texts(index):
        return False
    if any(_orders_padded(table, " ".join([text, *bodies])) for text in _texts(index)):
        return True
    text = " ".join([*_texts(index), *bodies])
    named = [column for column in table.columns if not (text + column.name).isascii() or column.name.lower() in text.lower()]
    types = [column.type for column in named if re.search(rf"(?<!\w){re.escape(column.name)}(?!\w)", text)]
    return (
        _matches_citext(text, types)
        or _reads_text_column(text, named)
        or _casts_internal_char(text, types)
        or bool(_CORRECTED_IN_5.search(text))
        or _matches_collated(text, types, index)
    )


def _matches_citext(text: str, types: list[SqlType]) -> bool:
    return any((each.element or each).name is TypeName.CITEXT for each in types) and bool(_MATCHES.search(text))


def _reads_text_column(text: str, columns: list[ColumnDescriptor]) -> bool:
    return any(column.type.is_text and re.search(_READING.format(re.escape(column.name)), text, re.IGNORECASE) for column in columns)


def _casts_internal_char(text: str, types: list[SqlType]) -> bool:
    if _BYTE_CAST.search(text):
        return True
    return bool(_INT_CAST.search(text)) and any((each.element or each).name is TypeName.INTERNAL_CHAR for each in types)


def _matches_collated(text: str, types: list[SqlType], index: IndexDescriptor) -> bool:
    is_collated = (index.locale and index.locale.cases) or "COLLATE" in text.upper() or any(each.named_collation for each in types)
    return bool(is_collated and _COLLATED_MATCHES.search(text))


def _format_of_correction(table: TableDescriptor, index: IndexDescriptor, bodies: list[str]) -> int:
    """Return the last format in which results that an index needs were corrected; 0 if there is none."""
    if any(_QUOTING.search(text) or len(_TO_CHAR.findall(text)) > len(_DATE_FORMAT.findall(text)) for text in [*_texts(index), *bodies]):
        return _FORMAT_OF_TO_CHAR
    if any(_ROW_BETWEEN.search(text) or _BUCKET.search(text) for text in [*_texts(index), *bodies]):
        return _FORMAT_OF_ROW_BETWEEN
    return _FORMAT_OF_PATTERNS if _has_corrected_patterns(table, index, bodies) else 0


def is_outdated(table: TableDescriptor, index: IndexDescriptor, names: Names | None) -> bool:
    """Tell whether the entries of an index may differ from what its expressions give.  names: None to ignore users' functions."""
    if not (index.expressions or index.predicate):
        return False
    bodies = _bodies(index, None if names is None else names.catalog)
    if index.filled_in_format < _format_of_correction(table, index, bodies):
        return True
    if index.has_corrected_entries:
        return False
    return any(map(_CORRECTED.search, _texts(index))) or any(map(_PARSED_OTHERWISE.search, bodies))


def newly_filled(table: TableDescriptor, index: IndexDescriptor, catalog: CatalogSnapshot) -> IndexDescriptor:
    """Return an index whose entries this version computes.  A mark keeps older nodes from it, so only indexes that need one get it."""
    needs_mark = any(map(_CORRECTED.search, _texts(index))) or bool(indexed_routine_ids(index))
    format = _format_of_correction(table, index, _bodies(index, catalog))
    return msgspec.structs.replace(index, has_corrected_entries=needs_mark, filled_in_format=format, collation_version="")
