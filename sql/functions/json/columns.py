"""Cuts a member out of all JSON texts of an Arrow array, with one call of the parser.

    {"a": 1.50}, {"b": 2}   ─▶   [{"a": 1.50},{"b": 2}]   ─▶   1.50, NULL

These are column functions (`python_udfs.ColumnFunction`).  They return None unless all rows have the same key.
"""

import re
from collections.abc import Callable
from functools import lru_cache
from operator import attrgetter
from typing import Any

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

PLAIN_KEY = re.compile(r"[^\"'\\*\x00-\x1f]{1,100}")
"""Matches the keys that need no escapes, here and in the engine's paths."""
ROWS_MIN = 16
"""Fewer rows are computed faster one by one."""
BYTES_MAX = 16 << 20
"""Most bytes of the texts, of which the functions make some copies."""
_BETWEEN = b"\0"
"""No JSON text contains it."""


@lru_cache(256)
def _reader(key: str) -> Callable[[Any], list[Any]]:
    holder: Any = msgspec.defstruct("Holder", [("member", msgspec.Raw, msgspec.Raw())], rename={"member": key}, gc=False)
    return msgspec.json.Decoder(list[holder]).decode


def members(texts: pa.Array, keys: pa.Array) -> pa.Array | None:
    """Compute `text -> key` for JSONB."""
    if len(texts) < ROWS_MIN or texts.nbytes > BYTES_MAX or keys.null_count or not keys.slice(1).equals(keys.slice(0, len(keys) - 1)):
        return None
    if not PLAIN_KEY.fullmatch(key := keys[0].as_py()):
        return None
    is_object = pc.starts_with(texts, "{").fill_null(False)
    objects = texts if is_object.true_count == len(texts) else pc.if_else(is_object, texts, "{}")
    joined = pc.binary_join(pa.ListArray.from_arrays([0, len(objects)], objects), ",")[0].as_buffer()
    try:
        found = _BETWEEN.join(map(attrgetter("member"), _reader(key)(b"".join([b"[", joined, b"]"]))))
    except (msgspec.DecodeError, RecursionError):
        return None
    parts = pc.split_pattern(pa.array([found]), _BETWEEN).flatten().view(pa.string())
    is_there = pc.not_equal(parts, "")
    return parts if is_there.true_count == len(parts) else pc.if_else(is_there, parts, None)
