"""Answers the functions that read the catalogue (`dsdb.sql.functions.sessions.catalog_functions`) for one statement.

Invariants:
- An oid without an object gives NULL, as in PostgreSQL, because objects may be gone since a client has read their oids.
"""

from collections.abc import Callable, Collection, Sequence
from functools import cached_property
from typing import Any

import msgspec

from dsdb.sql.bind.scalars.routines.search_configurations import configuration_in
from dsdb.sql.catalog.object_ids import descriptor_id, object_oid
from dsdb.sql.catalog.virtual.own_types import OWN_TYPE_NAMES
from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES
from dsdb.sql.errors import FeatureNotSupportedError, InsufficientPrivilegeError, SqlError, UndefinedObjectError
from dsdb.sql.functions.sessions.catalog_functions import PRIVILEGES, VISIBLE
from dsdb.sql.functions.sessions.object_functions import COUNTER_FUNCTIONS
from dsdb.sql.pg_catalog.catalog_view import UTF8, CatalogView, find_composite
from dsdb.sql.pg_catalog.functions.definitions import (
    get_constraintdef,
    get_indexdef,
    get_ruledef,
    get_serial_sequence,
    get_viewdef,
    pretty_expressions,
)
from dsdb.sql.pg_catalog.functions.privileges import has_privilege, has_role
from dsdb.sql.pg_catalog.functions.properties import OBJECT_FUNCTIONS
from dsdb.sql.pg_catalog.functions.sizes import SIZE_FUNCTIONS, range_sizes
from dsdb.sql.pg_catalog.postgres.access_lists import default_list, listed_rights
from dsdb.sql.pg_catalog.postgres.activity_rows import open_transactions
from dsdb.sql.pg_catalog.postgres.comment_rows import column_comment, object_comment, shared_comment
from dsdb.sql.pg_catalog.postgres.partition_rows import PARTITION_FUNCTIONS
from dsdb.sql.pg_catalog.postgres.publication_rows import publication_tables
from dsdb.sql.pg_catalog.postgres.routine_rows import ROUTINE_FUNCTIONS
from dsdb.sql.pg_catalog.postgres.search_rows import configuration_is_visible
from dsdb.sql.pg_catalog.postgres.tables import fetched_rows
from dsdb.sql.pg_catalog.postgres.trigger_rows import trigger_definition
from dsdb.sql.pg_catalog.reg_types import OBJECT_KINDS, operator_is_visible, read_object, write_object
from dsdb.sql.session.commands.notifications import queue_usage
from dsdb.sql.session.commands.sequences import current_value, last_value
from dsdb.sql.session.commands.transaction_ids import current_id, id_if_assigned
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.types.builtin.networks import INET
from dsdb.sql.types.text_format import parse_text
from dsdb.storage.datum import Datum

RESULTS_MAX = 1_024
"""Results that a statement keeps.  Most calls repeat, such as 'pg_class'::regclass or format_type()."""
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
        result = _FUNCTIONS[name](view, *arguments)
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


def _is_visible(view: CatalogView, oid: int) -> bool | None:
    found = view.relation(oid)
    if found is not None:
        return view.is_visible(found)
    if (composite := find_composite(view, oid)) is not None:
        return len(view.names.type_parts(composite.defined_type)) == 1
    index = view.index(oid)
    if index is None:
        return None
    schema = view.schema_name(index.table)
    return schema in view.names.current_schemas()


def _id_or_null(kind: str) -> Callable[[CatalogView, str], int | None]:
    def find(view: CatalogView, text: str) -> int | None:
        try:
            return read_object(view, kind, text)
        except InsufficientPrivilegeError:
            raise
        except SqlError:
            return None

    return find


def _setting(view: CatalogView, name: str, is_optional: bool = False) -> str | None:
    try:
        return view.execution.session.setting(name)
    except UndefinedObjectError:
        if is_optional:
            return None
        raise


def _timestamp(view: CatalogView) -> int:
    if (read_ts := view.execution.txn.read_ts) is None:
        raise FeatureNotSupportedError("system_timestamp() is not supported in this statement")
    return read_ts


def _temporary_schema(view: CatalogView) -> int:
    schema_id = view.catalog.temporary_schema_id
    return 0 if schema_id is None else object_oid(schema_id)


def _is_other_temporary(view: CatalogView, oid: int) -> bool:
    schema = view.catalog.schema_by_id(descriptor_id(oid))
    return schema is not None and schema.is_temporary and oid != _temporary_schema(view)


def _type_is_visible(view: CatalogView, oid: int) -> bool:
    """Return whether the type's name alone stands for it."""
    if oid in OWN_TYPE_NAMES:
        return view.is_own_type_visible(*OWN_TYPE_NAMES[oid])
    found = view.user_type(oid)
    return found is None or len(view.names.type_parts(found)) == 1


def _address(view: CatalogView, side: int) -> Datum:
    ends = view.execution.session.ends
    return parse_text(ends[side][0].partition("%")[0], INET) if ends else None


def _port(view: CatalogView, side: int) -> int | None:
    ends = view.execution.session.ends
    return ends[side][1] if ends else None


_FUNCTIONS: dict[str, Callable[..., Any]] = {
    "ACCESS_RIGHTS": listed_rights,
    "LISTENING_CHANNELS": lambda view: tuple([channel.name for channel in list(view.execution.session.listener.channels)]),
    "OBJECT_ID": read_object,
    "OBJECT_NAME": write_object,
    "CONFIGURATION_SETTING": lambda view, name: configuration_in(view.names, view.execution.session.setting(name)),
    "acldefault": default_list,
    "col_description": column_comment,
    "current_setting": _setting,
    "currval": lambda view, named: current_value(view.execution, named),
    "format_type": lambda view, oid, modifier: None if oid is None else view.type_text(oid, modifier),
    "getdatabaseencoding": lambda _: "UTF8",
    "system_user": lambda view: view.execution.session.proved_identity,
    "inet_client_addr": lambda view: _address(view, 0),
    "inet_client_port": lambda view: _port(view, 0),
    "inet_server_addr": lambda view: _address(view, 1),
    "inet_server_port": lambda view: _port(view, 1),
    "lastval": lambda view: last_value(view.execution),
    "obj_description": object_comment,
    "pg_backend_pid": lambda view: view.execution.session.pid,
    "pg_blocking_pids": lambda view, pid: view.blockers.get(pid, ()),
    "pg_char_to_encoding": lambda _, name: UTF8 if name.upper().replace("-", "") == "UTF8" else -1,
    "pg_encoding_to_char": lambda _, number: "UTF8" if number == UTF8 else "",
    "pg_notification_queue_usage": lambda view: queue_usage(view.execution),
    "pg_get_constraintdef": get_constraintdef,
    "pg_get_expr": lambda _, text, __, is_pretty=False: pretty_expressions(text) if is_pretty else text,
    "pg_get_indexdef": get_indexdef,
    "pg_get_ruledef": get_ruledef,
    "pg_get_serial_sequence": get_serial_sequence,
    "pg_get_userbyid": lambda view, oid: view.role_name(oid) or f"unknown (OID={oid})",
    "pg_get_viewdef": get_viewdef,
    "pg_is_in_recovery": lambda _: False,
    "pg_is_other_temp_schema": _is_other_temporary,
    "pg_is_wal_replay_paused": lambda _: False,
    "pg_my_temp_schema": _temporary_schema,
    "pg_relation_is_publishable": lambda *_: False,
    "pg_tablespace_location": lambda *_: "",
    "pg_get_triggerdef": trigger_definition,
    "pg_trigger_depth": lambda view: 0 if (nesting := view.execution.attempt.nesting) is None else nesting.trigger_depth,
    "system_timestamp": _timestamp,
    **{f"to_{kind}": _id_or_null(kind) for kind in OBJECT_KINDS},
    "current_query": lambda view: view.execution.session.query_text,
    "pg_client_encoding": lambda view: view.execution.session.setting("client_encoding"),
    **dict.fromkeys(("pg_postmaster_start_time", "pg_conf_load_time"), lambda view: view.execution.services.started_us),
    **dict.fromkeys(("txid_current", "pg_current_xact_id"), lambda view: current_id(view.execution)),
    **dict.fromkeys(("txid_current_if_assigned", "pg_current_xact_id_if_assigned"), lambda view: id_if_assigned(view.execution)),
    "pg_has_role": has_role,
    **{f"has_{kind}_privilege": has_privilege(kind) for kind in PRIVILEGES},
    # dsdb has no objects of these kinds.
    "pg_get_statisticsobjdef_columns": lambda *_: None,
    "shobj_description": shared_comment,
    # Users create relations, types and routines.  All other objects are in schema pg_catalog.
    **{f"pg_{kind}_is_visible": lambda *_: True for kind in VISIBLE},
    "pg_operator_is_visible": operator_is_visible,
    "pg_ts_config_is_visible": configuration_is_visible,
    "pg_table_is_visible": _is_visible,
    "pg_type_is_visible": _type_is_visible,
    "PUBLICATION_TABLES": publication_tables,
    **OBJECT_FUNCTIONS,
    **PARTITION_FUNCTIONS,
    **ROUTINE_FUNCTIONS,
    **SIZE_FUNCTIONS,
}
"""By name.  Optional arguments may be missing."""
