"""Answers the functions that read the catalogue (`dsdb.sql.functions.sessions.catalog_functions`) for one statement.

Invariants:
- An oid without an object gives NULL, as in PostgreSQL, because objects may be gone since a client has read their oids.
"""

from collections.abc import Collection, Sequence
from functools import cached_property
from typing import Any

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.functions.sessions.object_functions import COUNTER_FUNCTIONS
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.text.backslash_strings import STANDARD_STRINGS, from_standard
from dsdb.sql.text.names import quoting
from dsdb.storage.datum import Datum

with deferrable_imports():
    from dsdb.sql.pg_catalog.catalog_view import CatalogView
    from dsdb.sql.pg_catalog.functions.by_name import READING_FUNCTIONS
    from dsdb.sql.pg_catalog.functions.sizes import SIZE_FUNCTIONS, range_sizes
    from dsdb.sql.pg_catalog.postgres.activity_rows import open_transactions
    from dsdb.sql.pg_catalog.postgres.tables import fetched_rows

RESULTS_MAX = 1_024
"""Results that a statement keeps.  Most calls repeat, such as 'pg_class'::regclass or format_type()."""
_OF_SQL_TEXTS = frozenset(
    [f"pg_get_{word}def" for word in ("constraint", "function", "index", "partition_constraint", "partkey", "rule", "trigger", "view")]
) | {"pg_get_expr", "pg_get_function_arguments", "pg_get_function_sqlbody", "pg_get_statisticsobjdef"}
"""Functions whose results a client may send back as SQL."""
_PLAIN = frozenset({int, str, bool, type(None)})


class StatementReader(msgspec.Struct, eq=False, dict=True):
    """Implements `CatalogReader`."""

    _execution: Execution
    _results: dict[object, Any] = {}
    """Cache of the calls that are not volatile."""
    _counters: dict[str, dict[Datum, dict[str, Datum]]] = {}
    """The rows of the pg_stat views that the statement's functions read, by view and oid."""

    async def fetch(self, functions: Collection[str]) -> None:
        """Ask the nodes for what some of the FETCHING_FUNCTIONS need, because functions cannot wait."""
        self._results.clear()
        if any(name in SIZE_FUNCTIONS for name in functions):
            self._view.range_sizes = await range_sizes(self._execution)
        if "pg_blocking_pids" in functions:
            self._view.blockers = (await open_transactions(self._view)).blockers()
        for view_name, key in sorted({each[:2] for name in functions for each in COUNTER_FUNCTIONS.get(name, ())}):
            names = [column.name for column in CATALOG_TABLES[view_name].columns]
            rows = [dict(zip(names, row)) for row in await fetched_rows(self._view, CATALOG_TABLES[view_name], {})]
            self._counters[view_name] = {row[key]: row for row in rows}
        if "system_timestamp" in functions:
            await self._execution.txn.read_timestamp()

    @cached_property
    def _view(self) -> CatalogView:
        return CatalogView(self._execution)

    def call(self, name: str, arguments: Sequence[Any]) -> Any:
        """Return the result of a function."""
        if name in COUNTER_FUNCTIONS:
            return self._counter(name, arguments[0])
        view, types = self._view, tuple(map(type, arguments))
        key = (name, types, *arguments) if _PLAIN.issuperset(types) else None
        if key in self._results:
            return self._results[key]
        volatile_uses = view.volatile_uses
        with quoting(view.postgres.keywords.quoted):
            result = READING_FUNCTIONS[name](view, *arguments)
        if name in _OF_SQL_TEXTS and result and self._execution.session.settings[STANDARD_STRINGS] == "off":
            result = from_standard(result)
        if key is not None and view.volatile_uses == volatile_uses and len(self._results) < RESULTS_MAX:
            self._results[key] = result
        return result

    def _counter(self, name: str, oid: int) -> Datum:
        for view_name, _, column in COUNTER_FUNCTIONS[name]:
            if view_name not in self._counters:
                raise FeatureNotSupportedError(f"{name}() is not supported in this statement", hint=f"Read {view_name}.")
            if oid in self._counters[view_name]:
                return self._counters[view_name][oid][column]
        return None
