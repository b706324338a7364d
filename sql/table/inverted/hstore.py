"""The operator classes of HSTORE, for USING gin and gist.  Each key is an entry, and so is each key together with its value."""

from collections.abc import Iterable

from dsdb.sql.table.inverted.operator_class import INVERTED_CLASSES, InvertedClass, Search, all_of, any_of
from dsdb.sql.types.builtin.hstore import pairs_of
from dsdb.sql.types.sql_type import SqlType


def _keys(keys: Iterable[str | None]) -> list[bytes]:
    return [key.encode() for key in keys if key is not None]


def _pairs(value: str) -> list[bytes]:
    """No text contains NUL, so it can end the key."""
    return [f"{key}\0{'n' if item is None else f'={item}'}".encode() for key, item in pairs_of(value).items()]


def _pair_class(_: SqlType) -> InvertedClass:
    searches: dict[tuple[str, int], Search] = dict.fromkeys([("@>", 0), ("<@", 1)], lambda value: all_of(_pairs(value)))
    searches |= {("?", 0): str.encode, ("?|", 0): lambda keys: any_of(_keys(keys)), ("?&", 0): lambda keys: all_of(_keys(keys))}
    return InvertedClass(lambda value: [*_keys(pairs_of(value)), *_pairs(value)], searches)


INVERTED_CLASSES["gin_hstore_ops"] = INVERTED_CLASSES["gist_hstore_ops"] = _pair_class
