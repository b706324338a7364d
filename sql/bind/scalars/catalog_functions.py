"""Binds the functions of the catalogue that take or return rows, and the functions and domains of `information_schema`.

pg_identify_object(c, o, 0)          ─▶  ROW(OBJECT_IDENTITY(c, o, 0)[1], …)
_pg_char_max_length(type, modifier)  ─▶  TYPE_SIZE(type, modifier, 'characters')
"""

from collections.abc import Callable

from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import cast, coerce
from dsdb.sql.bind.scalars.conditions import compare
from dsdb.sql.bind.scalars.domains import with_test
from dsdb.sql.bind.scalars.overloads import make_call, no_such_function
from dsdb.sql.bind.scalars.records import place_of_field
from dsdb.sql.bind.scalars.row_values import field_of, make_row
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_SCHEMA, InformationDomain
from dsdb.sql.errors import UndefinedFunctionError
from dsdb.sql.functions.domains import RULE, TESTED_VALUE
from dsdb.sql.functions.sessions.effects import LEASEHOLDER_FIELDS
from dsdb.sql.ir.scalars import TESTED, Comparator, Or, Scalar, call_by_key, case_of, column, connected, constant
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.builtin.pg_lsn import PG_LSN
from dsdb.sql.types.sql_type import BIGINT, BOOL, INT, NAME, OID, REGCLASS, TEXT, TIMESTAMPTZ, SqlType, array_of, row_of
from dsdb.sqlglot_copy import exp

_ROWS: dict[str, tuple[str, dict[str, SqlType]]] = {
    "pg_get_object_address": ("ADDRESS_OF", {"classid": OID, "objid": OID, "objsubid": INT}),
    "pg_identify_object": ("OBJECT_IDENTITY", dict.fromkeys(("type", "schema", "name", "identity"), TEXT)),
    "pg_identify_object_as_address": ("OBJECT_ADDRESS", {"type": TEXT, "object_names": array_of(TEXT), "object_args": array_of(TEXT)}),
    "pg_sequence_parameters": (
        "SEQUENCE_PARAMETERS",
        dict.fromkeys(("start_value", "minimum_value", "maximum_value", "increment"), BIGINT)
        | {"cycle_option": BOOL, "cache_size": BIGINT, "data_type": OID},
    ),
}
"""The function that returns the texts of a row's fields, and their types."""
_SLOT_ROWS: dict[str, tuple[str, dict[str, SqlType]]] = {
    "pg_create_logical_replication_slot": ("CREATE_SLOT", {"slot_name": NAME, "lsn": PG_LSN}),
    "pg_replication_slot_advance": ("ADVANCE_SLOT", {"slot_name": NAME, "end_lsn": PG_LSN}),
    "pg_get_sequence_data": ("SEQUENCE_DATA", {"last_value": BIGINT, "is_called": BOOL}),
    "pg_control_system": (
        "CONTROL_SYSTEM",
        {"pg_control_version": INT, "catalog_version_no": INT, "system_identifier": BIGINT, "pg_control_last_modified": TIMESTAMPTZ},
    ),
    "pg_control_checkpoint": (
        "CONTROL_CHECKPOINT",
        {"checkpoint_lsn": PG_LSN, "redo_lsn": PG_LSN, "redo_wal_file": TEXT, "timeline_id": INT, "prev_timeline_id": INT}
        | {"full_page_writes": BOOL, "next_xid": TEXT, "next_oid": OID, "next_multixact_id": BIGINT, "next_multi_offset": BIGINT}
        | {"oldest_xid": BIGINT, "oldest_xid_dbid": OID, "oldest_active_xid": BIGINT, "oldest_multi_xid": BIGINT, "oldest_multi_dbid": OID}
        | {"oldest_commit_ts_xid": BIGINT, "newest_commit_ts_xid": BIGINT, "checkpoint_time": TIMESTAMPTZ},
    ),
}
"""The function that has the effect, and the fields.  It returns the text of the row, so that it is called once."""
_RENAMED = {
    "_pg_char_max_length": ("TYPE_SIZE", "characters"),
    "_pg_char_octet_length": ("TYPE_SIZE", "octets"),
    "_pg_datetime_precision": ("TYPE_SIZE", "second_digits"),
    "_pg_index_position": ("INDEX_POSITION",),
    "_pg_interval_type": ("INTERVAL_FIELDS",),
    "_pg_numeric_precision": ("TYPE_SIZE", "precision"),
    "_pg_numeric_precision_radix": ("TYPE_SIZE", "radix"),
    "_pg_numeric_scale": ("TYPE_SIZE", "scale"),
}
"""The function that computes each, and its further arguments."""
_TRUE_FIELDS = {"_pg_truetypid": ("atttypid", "typbasetype"), "_pg_truetypmod": ("atttypmod", "typtypmod")}
"""The column of pg_attribute that each function returns, and the one of pg_type that takes its place for a domain."""


def _call(node: exp.Expr, arguments: list[Scalar], function: str, *more: str) -> Scalar:
    """Make the internal call for a parsed one.  Errors name the parsed call."""
    try:
        return make_call(function, [*arguments, *[constant(text, TEXT) for text in more]], position_of(node))
    except UndefinedFunctionError:
        raise no_such_function(node.name, arguments, position_of(node)) from None


def _bind_row(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    function, fields = _ROWS[node.name]
    texts = _call(node, list(map(binder.bind, arguments)), function)
    items = [make_call("SUBSCRIPT", [texts, constant(at + 1, INT)], None) for at in range(len(fields))]
    values = [item if type_ == TEXT else cast(item, type_, explicit=True) for item, type_ in zip(items, fields.values())]
    return make_row(values, row_of(list(fields), fields.values()))


def _bind_slot_row(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    function, fields = _SLOT_ROWS[node.name]
    row = row_of(list(fields), fields.values())
    return cast(_call(node, list(map(binder.bind, arguments)), function), row, explicit=True)


def _bind_leaseholder(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    # The table may be known only when the statement runs, so the values of its key travel as texts.
    bound = list(map(binder.bind, arguments))
    table = [cast(each, REGCLASS, explicit=True) if each.type.is_text else each for each in bound[:1]]
    text = _call(node, [*table, *[cast(value, TEXT, explicit=True) for value in bound[1:]]], "LEASEHOLDER")
    return cast(text, row_of(list(LEASEHOLDER_FIELDS), LEASEHOLDER_FIELDS.values()), explicit=True)


def _bind_renamed(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    return _call(node, list(map(binder.bind, arguments)), *_RENAMED[node.name])


def _bind_true_field(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    rows, (own, of_domain) = list(map(binder.bind, arguments)), _TRUE_FIELDS[node.name]

    def field(side: int, name: str) -> Scalar:
        if len(rows) != 2 or (place := place_of_field(rows[side].type, name, position_of(node))) is None:
            raise no_such_function(node.name, rows, position_of(node))
        return field_of(rows[side], place)

    is_domain = compare(Comparator.EQ, coerce(field(1, "typtype"), TEXT), constant("d", TEXT))
    return case_of([(is_domain, field(1, of_domain))], field(0, own), field(0, own).type)


def with_information_check(value: Scalar, domain: InformationDomain) -> Scalar:
    """Check a value of the base type against the constraint of cardinal_number or yes_or_no."""
    tested = column(TESTED, domain.base, nullable=True)
    if domain.base.is_integer:
        holds = compare(Comparator.GE, tested, constant(0, INT))
    else:
        yes, no = [compare(Comparator.EQ, tested, constant(word, TEXT)) for word in ("YES", "NO")]
        holds = connected(Or, [yes, no])
    message = f'value for domain {INFORMATION_SCHEMA}.{domain.name} violates check constraint "{domain.constraint}"'
    texts = [constant(text, TEXT) for text in (INFORMATION_SCHEMA, domain.name, domain.constraint, message)]
    return with_test(TESTED_VALUE, value, call_by_key(RULE, [holds, *texts], BOOL, nullable=False), domain.base)


OBJECT_CALLS: dict[str, Callable[[exp.Expr, list[exp.Expr], Binder], Scalar]] = {
    **dict.fromkeys(_ROWS, _bind_row),
    **dict.fromkeys(_SLOT_ROWS, _bind_slot_row),
    "dsdb_leaseholder": _bind_leaseholder,
    **dict.fromkeys(_RENAMED, _bind_renamed),
    **dict.fromkeys(_TRUE_FIELDS, _bind_true_field),
}
