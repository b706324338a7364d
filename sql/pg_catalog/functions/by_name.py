"""The table of all functions that read the catalogue or the session, and the short ones among them."""

from collections.abc import Callable
from typing import Any

from dsdb.sql.bind.scalars.routines.search_configurations import configuration_in
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id, object_oid, type_oid
from dsdb.sql.catalog.options.tablespaces import tablespace_named
from dsdb.sql.catalog.published_tables import why_unpublishable
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_DOMAINS
from dsdb.sql.catalog.virtual.own_types import OWN_TYPE_NAMES
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.errors import FeatureNotSupportedError, InsufficientPrivilegeError, SqlError, UndefinedObjectError
from dsdb.sql.functions.sessions.catalog_functions import PRIVILEGES, VISIBLE
from dsdb.sql.parse.parser import parse_type
from dsdb.sql.parse.type_names import type_from
from dsdb.sql.pg_catalog.catalog_view import UTF8, CatalogView, find_composite
from dsdb.sql.pg_catalog.functions.definitions import (
    get_constraintdef,
    get_indexdef,
    get_ruledef,
    get_serial_sequence,
    get_viewdef,
    pretty_expressions,
)
from dsdb.sql.pg_catalog.functions.imported_statistics import IMPORT_FUNCTIONS
from dsdb.sql.pg_catalog.functions.privileges import has_privilege, has_role
from dsdb.sql.pg_catalog.functions.properties import OBJECT_FUNCTIONS
from dsdb.sql.pg_catalog.functions.sizes import SIZE_FUNCTIONS
from dsdb.sql.pg_catalog.postgres.access_lists import default_list, listed_rights
from dsdb.sql.pg_catalog.postgres.comment_rows import column_comment, object_comment, shared_comment
from dsdb.sql.pg_catalog.postgres.partition_rows import PARTITION_FUNCTIONS
from dsdb.sql.pg_catalog.postgres.publication_rows import publication_tables
from dsdb.sql.pg_catalog.postgres.routine_rows import ROUTINE_FUNCTIONS
from dsdb.sql.pg_catalog.postgres.search_rows import configuration_is_visible, dictionary_is_visible
from dsdb.sql.pg_catalog.postgres.statistics_object_rows import STATISTICS_FUNCTIONS
from dsdb.sql.pg_catalog.postgres.trigger_rows import trigger_definition
from dsdb.sql.pg_catalog.reg_types import OBJECT_KINDS, collation_is_visible, operator_is_visible, read_object, write_object
from dsdb.sql.session.commands.notifications import queue_usage
from dsdb.sql.session.commands.sequences import current_value, last_value
from dsdb.sql.session.commands.transaction_ids import current_id, id_if_assigned
from dsdb.sql.types.builtin.networks import INET
from dsdb.sql.types.text_format import parse_text
from dsdb.sql.types.type_ids import type_modifier
from dsdb.storage.datum import Datum


def _is_visible(view: CatalogView, oid: int) -> bool | None:
    found = view.relation(oid)
    if found is not None:
        return view.is_visible(found)
    if (composite := find_composite(view, oid)) is not None:
        return len(view.names.type_parts(composite.defined_type)) == 1
    index = view.index(oid)
    if index is None:
        return None
    named = view.names.index((index.index.name,))
    return named is not None and named[0].table_id == index.table.table_id


def _id_or_null(kind: str) -> Callable[[CatalogView, str], int | None]:
    def find(view: CatalogView, text: str) -> int | None:
        try:
            return read_object(view, kind, text)
        except InsufficientPrivilegeError:
            raise
        except SqlError:
            return None

    return find


def _modifier_or_null(view: CatalogView, text: str) -> int | None:
    if _id_or_null("regtype")(view, text) is None:
        return None
    try:
        type_ = type_from(parse_type(text), view.names.type)
    except SqlError:
        return -1  # only the catalogue has this type
    return -1 if type_.has_domain else type_modifier(type_)


def _base_type(view: CatalogView, oid: int) -> int | None:
    if (found := view.user_type(oid)) is not None:
        return oid if found.domain is None else type_oid(found.base)
    if oid in OWN_TYPE_NAMES and (domain := INFORMATION_DOMAINS.get(OWN_TYPE_NAMES[oid][1])) is not None:
        return type_oid(domain.base)
    return None if view.type_text(oid) in ("-", "???") else oid


def _is_publishable(view: CatalogView, oid: int) -> bool:
    table = view.relation(oid)
    return isinstance(table, TableDescriptor) and not is_virtual(table) and why_unpublishable(table, view.catalog) is None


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


READING_FUNCTIONS: dict[str, Callable[..., Any]] = {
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
    "pg_basetype": _base_type,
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
    "pg_relation_is_publishable": _is_publishable,
    "pg_tablespace_location": lambda view, oid: tablespace_named(oid, view.catalog).location if oid else "",
    "pg_get_triggerdef": trigger_definition,
    "pg_trigger_depth": lambda view: 0 if (nesting := view.execution.attempt.nesting) is None else nesting.trigger_depth,
    "system_timestamp": _timestamp,
    **{f"to_{kind}": _id_or_null(kind) for kind in OBJECT_KINDS},
    "to_regtypemod": _modifier_or_null,
    "current_query": lambda view: view.execution.session.query_text,
    "pg_client_encoding": lambda view: view.execution.session.setting("client_encoding"),
    **dict.fromkeys(("pg_postmaster_start_time", "pg_conf_load_time"), lambda view: view.execution.services.started_us),
    **dict.fromkeys(("txid_current", "pg_current_xact_id"), lambda view: current_id(view.execution)),
    **dict.fromkeys(("txid_current_if_assigned", "pg_current_xact_id_if_assigned"), lambda view: id_if_assigned(view.execution)),
    "pg_has_role": has_role,
    **{f"has_{kind}_privilege": has_privilege(kind) for kind in PRIVILEGES},
    "shobj_description": shared_comment,
    # Users create relations, types and routines.  All other objects are in schema pg_catalog.
    **{f"pg_{kind}_is_visible": lambda *_: True for kind in VISIBLE},
    "pg_collation_is_visible": collation_is_visible,
    "pg_operator_is_visible": operator_is_visible,
    "pg_ts_config_is_visible": configuration_is_visible,
    "pg_ts_dict_is_visible": dictionary_is_visible,
    "pg_table_is_visible": _is_visible,
    "pg_type_is_visible": _type_is_visible,
    "PUBLICATION_TABLES": publication_tables,
    **IMPORT_FUNCTIONS,
    **OBJECT_FUNCTIONS,
    **PARTITION_FUNCTIONS,
    **ROUTINE_FUNCTIONS,
    **SIZE_FUNCTIONS,
    **STATISTICS_FUNCTIONS,
}
"""By name.  Optional arguments may be missing."""
