"""Finds the indexes whose entries a released version computed with a function that gave other results.

Version 86c58855 returned 'numeric' for jsonb_typeof('1').  So its index `WHERE jsonb_typeof(d) = 'number'` has no entries, and a query
that read it would miss rows.

Invariants:
- Queries do not read an outdated index.  Writes maintain it, and REINDEX makes it right.
"""

import re

import msgspec

from dsdb.sql.catalog.descriptors import IndexDescriptor

_CORRECTED = re.compile(r"jsonb?_typeof|jsonb_path_|@\?|@@|make_timestamptz|\bFF[1-6]\b|\bMSK\b", re.IGNORECASE)
"""What the texts of such expressions contain.  A name that merely looks so costs speed until REINDEX, never a row."""


def _uses_corrected(index: IndexDescriptor) -> bool:
    return any(_CORRECTED.search(text) for text in (index.predicate or "", *(key.text for key in index.expressions)))


def is_outdated(index: IndexDescriptor) -> bool:
    """Tell whether the entries of an index may differ from what its expressions give."""
    return not index.has_corrected_entries and _uses_corrected(index)


def newly_filled(index: IndexDescriptor) -> IndexDescriptor:
    """Return an index whose entries this version computes.  The mark keeps older nodes from it, so only indexes that need it get it."""
    return msgspec.structs.replace(index, has_corrected_entries=_uses_corrected(index), collation_version="")
