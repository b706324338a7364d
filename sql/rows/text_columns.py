"""Parses a column of texts, as COPY gets them.

texts ─┬ common spellings ─▶ fast path (`bulk_parsing`) ──┬─▶ values
       └ others ─▶ each distinct one by the type's parser ┘
"""

from collections.abc import Callable

import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.errors import SqlError
from dsdb.sql.types.bulk_parsing import parse_in_bulk
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.times.time_zone import TimeZone
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import datums_to_arrow, has_nul
from dsdb.storage.errors import ValueRangeError

with deferrable_imports():
    import pyarrow.compute as pc

BULK_TEXTS_MIN = 64
"""For fewer texts the calls of Arrow cost more than they save."""


def parse_column(texts: pa.Array, type_: SqlType, zone: TimeZone, parse: Callable[[str], Datum]) -> pa.Array | None:
    """Return the values that `parse` gives, in the type's Arrow form.  Return None if one fails: the caller then finds its row.

    zone: the one in which `parse` reads a TIMESTAMPTZ.
    """
    usual = None if has_nul(texts) else parse_in_bulk(texts, type_, zone)
    if usual is not None and usual.null_count == texts.null_count:
        return usual
    others = (texts if usual is None else pc.if_else(usual.is_null(), texts, pa.scalar(None, texts.type))).dictionary_encode()
    try:
        values = datums_to_arrow(layout_column(0, type_), list(map(parse, others.dictionary.to_pylist())))
    except (SqlError, ValueRangeError):
        return None
    if usual is None:
        return values.take(others.indices)
    places = pc.coalesce(pc.add(others.indices.cast(pa.int64()), len(usual)), pa.array(np.arange(len(usual))))
    return pa.concat_arrays([usual, values]).take(places)
