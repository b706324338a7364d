"""Functions over Arrow arrays (LANGUAGE plpyarrow), as DuckDB's SQL names them and as stages carry them to other nodes.

    bound call ─▶ "py vector 3fa9…"(c1, c2) in the SQL ─▶ `functions_in(sql)` ─▶ LeafStage.functions ─▶ DuckDB on any node

A stage has the whole function, because other nodes may lack it: their catalogue is older, or its transaction is still open.

Invariants:
- A function's name in DuckDB is a digest of all that decides its results.
"""

import hashlib
import re
from collections.abc import Callable, Iterable
from weakref import WeakValueDictionary

import msgspec

from dsdb.sql.python.messages import Source
from dsdb.sql.types.sql_type import SqlType

VECTOR_LANGUAGE = "plpyarrow"
_PREFIX = "py vector "
_CALLS = re.compile(rf"""'[^']*'|"({_PREFIX}[0-9a-f]+)"(?=\()|"[^"]*\"""")
"""Matches the name of a called function, and skips literals and other names."""


class VectorFunction(msgspec.Struct, frozen=True, array_like=True, weakref=True):
    """A function over Arrow arrays."""

    source: Source
    arguments: tuple[SqlType, ...]
    result: SqlType
    is_strict: bool

    @property
    def duckdb_name(self) -> str:
        """Its name in DuckDB's SQL."""
        return _PREFIX + hashlib.sha256(msgspec.msgpack.encode(self)).hexdigest()[:24]

    @property
    def digest(self) -> str:
        """Its `code_digest`."""
        return code_digest(VECTOR_LANGUAGE, self.source, self.arguments)


def code_digest(language: str, source: Source, inputs: Iterable[SqlType]) -> str:
    """Identify the code of a function: its body, and the names and built-in types of its inputs.  Embedded nodes store the result."""
    types = [(type_.is_array, int((type_.element or type_).name)) for type_ in inputs]
    return hashlib.sha256(msgspec.msgpack.encode((language, source.body, source.names, types))).hexdigest()


_bound: WeakValueDictionary[str, VectorFunction] = WeakValueDictionary()


def registered(function: VectorFunction) -> VectorFunction:
    """Return an equal function, which `functions_in` finds as long as the caller keeps it."""
    return _bound.setdefault(function.duckdb_name, function)


def functions_in(sql: str | None) -> tuple[VectorFunction, ...]:
    """Return the functions that a text of this node calls."""
    if sql is None or _PREFIX not in sql:
        return ()
    return tuple([_bound[name] for name in dict.fromkeys(_CALLS.findall(sql)) if name])


def with_names(sql: str, rename: Callable[[str], str]) -> str:
    """Replace the names of the functions that a text calls."""
    return _CALLS.sub(lambda found: f'"{rename(found[1])}"' if found[1] else found[0], sql)
