"""The operator classes of JSONB.

    {"a": {"b": [1, "x"]}}      jsonb_path_ops    a.b = 1,  a.b = "x"            each scalar with the keys that lead to it
                                jsonb_ops         the same, and: has a,  has a.b     also the keys

Arrays leave no trace in a path.  Unlike PostgreSQL's, `jsonb_ops` keeps a scalar together with its keys, so it finds fewer rows to test.
"""

from collections.abc import Sequence
from decimal import Decimal
from functools import partial
from typing import Any

from dsdb.sql.table.inverted.operator_class import INVERTED_CLASSES, InvertedClass, Need, Search, all_of, any_of
from dsdb.sql.types.json_text import value_of
from dsdb.sql.types.sql_type import SqlType

_END = "\0"
"""Ends a key in a path.  No string of JSONB contains it."""
_CONSTANTS = {None: "n", False: "f", True: "t"}


def _entries(text: str, *, with_keys: bool, is_sought: bool = False) -> list[bytes]:
    """Return the entries of a document.  is_sought: leave out the keys that other entries imply."""
    found: list[str] = []
    waiting: list[tuple[str, Any]] = [("", value_of(text))]
    while waiting:
        path, value = waiting.pop()
        kind = type(value)
        if kind is dict:
            for key, member in value.items():
                waiting.append((f"{path}{key}{_END}", member))
                if with_keys and (not is_sought or member in ({}, [])):
                    found.append(f"{path}{key}{_END}")
        elif kind is list:
            waiting += [(path, item) for item in value]
        elif kind is str:
            found.append(f'{path}"{value}')
        else:
            found.append(f"{path}#{value if kind is int else _number(value) if kind is Decimal else _CONSTANTS[value]}")
    return list(map(str.encode, found))


def _number(value: Decimal) -> str:
    """Return the same text for equal numbers."""
    text = format(value, "f") if value else "0"
    return text.rstrip("0").removesuffix(".") if "." in text else text


def _has_key(key: str) -> Need:
    """`?` also finds a string that is the document, or an item of it."""
    return any_of([f"{key}{_END}".encode(), f'"{key}'.encode()])


def _each_key(keys: Sequence[str | None]) -> list[Need]:
    return [_has_key(key) for key in keys if key is not None]


def _document_class(_: SqlType, *, with_keys: bool) -> InvertedClass:
    def contains(text: str) -> Need:
        return all_of(_entries(text, with_keys=with_keys, is_sought=True))

    searches: dict[tuple[str, int], Search] = {("@>", 0): contains, ("<@", 1): contains}
    if with_keys:
        searches |= dict.fromkeys([("?", 0), ("jsonb_exists", 0)], _has_key)
        searches |= dict.fromkeys([("?|", 0), ("jsonb_exists_any", 0)], lambda keys: any_of(_each_key(keys)))
        searches |= dict.fromkeys([("?&", 0), ("jsonb_exists_all", 0)], lambda keys: all_of(_each_key(keys)))
    return InvertedClass(partial(_entries, with_keys=with_keys), searches)


INVERTED_CLASSES["jsonb_ops"] = partial(_document_class, with_keys=True)
INVERTED_CLASSES["jsonb_path_ops"] = partial(_document_class, with_keys=False)
