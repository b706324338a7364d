"""Finds the indexes whose entries a released version computed with a function that gave other results.

Version 86c58855 returned 'numeric' for jsonb_typeof('1').  So its index `WHERE jsonb_typeof(d) = 'number'` has no entries, and a query
that read it would miss rows.

Invariants:
- Queries do not read an outdated index.  Writes maintain it, and REINDEX makes it right.
"""

import re

import msgspec

from dsdb.sql.catalog.descriptors import IndexDescriptor
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.stored.indexed_routines import indexed_routine_ids, reached

_CORRECTED = re.compile(r"jsonb?_typeof|jsonb_path_|@\?|@@|make_timestamptz|\bFF[1-6]\b|\bMSK\b", re.IGNORECASE)
"""What the texts of such expressions contain.  A name that merely looks so costs speed until REINDEX, never a row."""
_PARSED_OTHERWISE = re.compile(r"\b(?:OPERATOR|like)\s*\(|~~|\^@|!~\*?\s*(?:ANY|ALL|SOME)\b", re.IGNORECASE)
"""The same for the bodies of users' functions: b55d6884 gave these forms another precedence or meaning."""


def _uses_corrected(index: IndexDescriptor) -> bool:
    return any(_CORRECTED.search(text) for text in (index.predicate or "", *(key.text for key in index.expressions)))


def is_outdated(index: IndexDescriptor, names: Names | None) -> bool:
    """Tell whether the entries of an index may differ from what its expressions give.  names: None to ignore users' functions."""
    if index.has_corrected_entries:
        return False
    routines = () if names is None else map(names.catalog.routine_by_id, reached(indexed_routine_ids(index), names.catalog))
    return _uses_corrected(index) or any(each is not None and _PARSED_OTHERWISE.search(each.body) for each in routines)


def newly_filled(index: IndexDescriptor) -> IndexDescriptor:
    """Return an index whose entries this version computes.  The mark keeps older nodes from it, so only indexes that need it get it."""
    needs_mark = _uses_corrected(index) or bool(indexed_routine_ids(index))
    return msgspec.structs.replace(index, has_corrected_entries=needs_mark, collation_version="")
