"""Changes the members of all JSONB objects of an Arrow array, with one call of the parser for each level.

    {"a": 1}, {"b": 2}   ─▶   [{"a": 1},{"b": 2}]   ─▶   dictionaries of Raw   ─▶   change each   ─▶   {"a": 1, "c": 3}, …

These are the column functions (`python_udfs.ColumnFunction`) of those in `editing`.  They take only objects, and keys or paths that are the
same for all rows.
"""

from collections.abc import Callable, Sequence
from functools import partial, reduce
from operator import or_
from typing import Any, TypeAlias

import msgspec
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.functions.json.columns import BYTES_MAX, ROWS_MIN, as_json_array
from dsdb.sql.functions.memory_limits import UNCOUNTED_CHARS
from dsdb.sql.types.json_text import JSONB_DEPTH_MAX, ordered_objects

with deferrable_imports():
    import pyarrow.compute as pc

STEPS_MAX = 16

_Object: TypeAlias = dict[str, Any]
_Change: TypeAlias = Callable[..., list[_Object]]
"""Arrays without NULLs → the changed objects.  Raises DecodeError for other values."""

_read_objects = msgspec.json.Decoder(list[dict[str, msgspec.Raw]]).decode
_read_values = msgspec.json.Decoder(list[msgspec.Raw]).decode


def joined(lefts: pa.Array, rights: pa.Array) -> pa.Array | None:
    """Compute `left || right`."""
    return _changed(lambda *both: list(map(or_, *[_read_objects(as_json_array(texts)) for texts in both])), lefts, rights)


def without_keys(texts: pa.Array, keys: pa.Array) -> pa.Array | None:
    """Compute `text - key`, or the same for arrays of keys."""
    if (known := _only_value(keys)) is None:
        return None

    def change(own: pa.Array) -> list[_Object]:
        objects = _read_objects(as_json_array(own))
        for key in known if isinstance(known, list) else [known]:
            for each in objects:
                each.pop(key, None)
        return objects

    return _changed(change, texts) if len(known) <= STEPS_MAX or isinstance(known, str) else None


def set_at(texts: pa.Array, paths: pa.Array, news: pa.Array, creates: pa.Array | None = None) -> pa.Array | None:
    """Compute jsonb_set."""
    path, is_created = _only_value(paths), True if creates is None else _only_value(creates)
    if not path or len(path) > STEPS_MAX or is_created is None:
        return None
    # A shorter value cannot make a document too deep.
    if (pc.max(pc.binary_length(news)).as_py() or 0) > JSONB_DEPTH_MAX:
        return None
    return _changed(partial(_with_values, path, is_created), texts, news)


def _with_values(path: Sequence[str], creates: bool, texts: pa.Array, news: pa.Array) -> list[_Object]:
    objects, values = _read_objects(as_json_array(texts)), _read_values(as_json_array(news))
    _set(objects, path, values, creates)
    return objects


def _set(objects: Sequence[_Object], path: Sequence[str], values: Sequence[msgspec.Raw], creates: bool) -> None:
    """Change objects in place.  Raises DecodeError if the path meets another value than an object."""
    key, *rest = path
    if rest or not creates:
        places = [at for at, each in enumerate(objects) if key in each]
        objects, values = [objects[at] for at in places], [values[at] for at in places]
    if rest:
        inner = _read_objects(msgspec.json.encode([each[key] for each in objects]))
        _set(inner, rest, values, creates)
    for each, value in zip(objects, ordered_objects(inner) if rest else values):
        each[key] = value


def _only_value(array: pa.Array) -> Any:
    """Return the value that all rows have, unless it is NULL or an array with a NULL, as one with bounds of its own is in Arrow."""
    if not len(array) or not array.slice(1).equals(array.slice(0, len(array) - 1)):
        return None
    value = array[0].as_py()
    return None if isinstance(value, list) and None in value else value


def _changed(change: _Change, *arrays: pa.Array) -> pa.Array | None:
    """Change the rows without a NULL, in parts whose parsed form is small."""
    count, size = len(arrays[0]), sum([each.nbytes for each in arrays])
    if count < ROWS_MIN or size > BYTES_MAX:
        return None
    is_valid = reduce(pc.and_, [each.is_valid() for each in arrays])
    if is_valid.false_count:
        arrays = tuple([each.filter(is_valid) for each in arrays])
    texts, step = list[bytes](), max(count * UNCOUNTED_CHARS // (size + 1), 1)
    try:
        for begin in range(0, len(arrays[0]), step):
            part = [each.slice(begin, step) for each in arrays]
            if sum([each.nbytes for each in part]) > 4 * UNCOUNTED_CHARS:
                return None
            texts += [msgspec.json.format(each, indent=0) for each in map(msgspec.json.encode, ordered_objects(change(*part)))]
    except msgspec.DecodeError, RecursionError:
        return None
    values = pa.array(texts, pa.binary()).view(pa.string())
    return pc.replace_with_mask(pa.nulls(count, pa.string()), is_valid, values) if is_valid.false_count else values
