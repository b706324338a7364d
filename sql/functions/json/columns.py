"""Functions of all JSON texts of an Arrow array.  A member is cut out of them with one call of the parser.

    {"a": 1.50}, {"b": 2}   ─▶   [{"a": 1.50},{"b": 2}]   ─▶   1.50, NULL

These are column functions (`python_udfs.ColumnFunction`).  `members` returns None unless all rows have the same key.
"""

import re
from collections.abc import Callable
from functools import lru_cache
from operator import attrgetter
from typing import Any

import msgspec
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.functions.memory_limits import UNCOUNTED_CHARS
from dsdb.sql.types.json_text import all_normalised

with deferrable_imports():
    import pyarrow.compute as pc

PLAIN_KEY = re.compile(r"[^\"'\\*\x00-\x1f]{1,100}")
"""Matches the keys that need no escapes, here and in DuckDB's paths."""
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


def as_json_array(texts: pa.Array) -> bytes:
    """Return the JSON array of some texts, none of which is NULL."""
    return b"".join([b"[", pc.binary_join(pa.ListArray.from_arrays([0, len(texts)], texts), ",")[0].as_buffer(), b"]"])


def members(texts: pa.Array, keys: pa.Array) -> pa.Array | None:
    """Compute `text -> key`."""
    if len(texts) < ROWS_MIN or texts.nbytes > BYTES_MAX or keys.null_count or not keys.slice(1).equals(keys.slice(0, len(keys) - 1)):
        return None
    if not PLAIN_KEY.fullmatch(key := keys[0].as_py()):
        return None
    is_object = pc.starts_with(pc.ascii_ltrim_whitespace(texts), "{").fill_null(False)
    objects = texts if is_object.true_count == len(texts) else pc.if_else(is_object, texts, "{}")
    joined = as_json_array(objects)
    if b"\\" in joined and (b"\\ud" in joined or b"\\uD" in joined):
        return None  # half a surrogate pair is an error in any key
    try:
        found = _BETWEEN.join(map(attrgetter("member"), _reader(key)(joined)))
    except msgspec.DecodeError, RecursionError:
        return None
    parts = pc.split_pattern(pa.array([found]), _BETWEEN).flatten().view(pa.string())
    is_there = pc.not_equal(parts, "")
    return parts if is_there.true_count == len(parts) else pc.if_else(is_there, parts, None)


def as_texts(parts: pa.Array) -> pa.Array | None:
    """Compute `access.as_text` of parts without escapes and blanks around them."""
    if len(parts) < ROWS_MIN or pc.match_substring(parts, "\\").true_count or not pc.ascii_trim_whitespace(parts).equals(parts):
        return None
    others = pc.if_else(pc.equal(parts, "null"), None, parts)
    return pc.if_else(pc.starts_with(parts, '"'), pc.utf8_slice_codeunits(parts, 1, -1), others)


def as_jsonb(texts: pa.Array) -> pa.Array | None:
    """Cast texts to JSONB."""
    if len(texts) < ROWS_MIN or texts.nbytes > UNCOUNTED_CHARS or (found := all_normalised(texts.drop_null().to_pylist())) is None:
        return None
    values = pa.array(found, pa.binary()).view(pa.string())
    return pc.replace_with_mask(texts.cast(pa.string()), texts.is_valid(), values) if texts.null_count else values
