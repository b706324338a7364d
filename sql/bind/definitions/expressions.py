"""Checks the expressions that a statement adds to a table, and makes their stored texts.

    DEFAULT, CHECK, USING, row TTL     may depend on the session that computes them
    generated columns, indexes         immutable: their values depend only on the row

An expression is immutable if dsdb computes the same value in every session and at any time.  That includes some that PostgreSQL calls
stable because of settings which dsdb lacks, such as concat(a, b) and the cast of a DATE to text.

Not here: how a text is made (`dsdb.sql.bind.definitions.stored_texts`), and views and policies (`dsdb.sql.bind.definitions.queries`).
"""

from collections.abc import Container

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.stored_texts import Bind, for_all_versions, resolved, stored_text
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.stored.reading import stored_tree
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.catalog.descriptors import CheckDescriptor, ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.stored.texts import StoredText, Use, texts_of
from dsdb.sql.errors import FeatureNotSupportedError, InvalidObjectDefinitionError, UndefinedParameterError
from dsdb.sql.functions.registry import BY_NAME, Volatility
from dsdb.sql.functions.sessions.effects import SEQUENCE_CALLS
from dsdb.sql.ir.properties import has_effects, is_same
from dsdb.sql.ir.rewriting import find_nodes, has_node
from dsdb.sql.ir.scalars import Call, Cast, Parameter, Scalar
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of, find, find_all
from dsdb.sql.parse.type_names import type_node
from dsdb.sql.types.sql_type import REGCLASS, TEXT, SqlType
from dsdb.sqlglot_copy import exp

_NOT_IMMUTABLE = {
    Use.GENERATED: "generation expression is not immutable",
    Use.INDEX_KEY: "functions in index expression must be marked IMMUTABLE",
    Use.INDEX_PREDICATE: "functions in index predicate must be marked IMMUTABLE",
}
_OF_STATEMENTS = frozenset({"currval", "lastval", "pg_backend_pid", "system_timestamp"})
"""Functions without effects that need the session of a statement."""
SESSION_CALLS = SEQUENCE_CALLS | {
    *("pg_backend_pid", "pg_current_snapshot", "txid_current_snapshot"),
    *("pg_current_wal_lsn", "pg_current_wal_flush_lsn", "pg_current_wal_insert_lsn"),
}
"""Those of them, and of the functions with effects, that defaults and views may call."""
_OTHER_ZONE = "Pacific/Kiritimati"
"""A zone far from UTC.  An expression depends on the time zone if it binds differently there."""


def text_to_store(
    tree: exp.Expr,
    bind: Bind,
    binder: StatementBinder,
    *,
    is_query: bool = False,
    allowed: Container[str] = (),
    keeps_qualifiers: bool = False,
) -> str:
    """Return the stored text of an expression or query.  Raises SqlErrors.

    allowed: the functions that it may call although they have effects or need a session.  keeps_qualifiers: as for `resolved`.
    """
    if (parameter := find(tree, exp.Parameter)) is not None:
        raise UndefinedParameterError(f"there is no parameter ${parameter.name}", position=position_of(parameter))
    for call in [each for each in find_all(tree, exp.Anonymous) if each.name not in allowed]:
        if call.name in _OF_STATEMENTS or any(overload.has_effect for overload in BY_NAME.get(call.name, ())):
            message = f"{call.name}() is not supported in a stored expression or query"
            raise FeatureNotSupportedError(message, position=position_of(call))
    tree = with_sequence_ids(copy_of(for_all_versions(tree, binder.context.postgres)))
    # Released versions computed 'now' at each run, and so do their dumps.
    now = binder.session.now if binder.session.settings["check_immutability"] == "on" else None
    with binder.formats():
        tree = resolved(tree, bind, binder.names, now, is_query=is_query, keeps_qualifiers=keeps_qualifiers)
    return stored_text(tree, is_query=is_query)


def with_sequence_ids(tree: exp.Expr) -> exp.Expr:
    """Make the names in nextval(), setval() and currval() constants of type regclass, in place, so that they are stored as ids."""
    for call in find_all(tree, exp.Anonymous):
        if call.name in SEQUENCE_CALLS and call.expressions and (name := call.expressions[0]).is_string:
            name.replace(exp.Cast(this=copy_of(name), to=type_node(REGCLASS)))
    return tree


def stored_expression(
    node: exp.Expr, use: Use, table: TableDescriptor, binder: StatementBinder, column: ColumnDescriptor | None = None
) -> str:
    """Check an expression for a table, and return its stored text.  column: the one that gets its value.  Raises SqlErrors."""
    target = WriteTarget(table, binder.database.name, schema=binder.names.schema_of(table))

    def bind(tree: exp.Expr) -> None:
        known = len(binder.context.called)
        bound = binder.bind_for(tree, use, QueryScope((), ()) if use is Use.DEFAULT else target.scope, column)
        if use in _NOT_IMMUTABLE and _volatilities(bound) - {Volatility.IMMUTABLE} and len(binder.context.called) > known:
            raise InvalidObjectDefinitionError(_NOT_IMMUTABLE[use])
        if use is Use.TTL and is_volatile(bound):
            raise InvalidObjectDefinitionError(f"functions in {use.value} must not be volatile")
        if use is not Use.DEFAULT:
            binder.check_calls(known)  # later writes evaluate it without a check of rights
        # Writes await the effects and the users' functions of a default.
        if use is not Use.DEFAULT or (len(binder.context.called) == known and not has_effects(bound)):
            binder.compile(bound, target.columns)

    text = text_to_store(node, bind, binder, allowed=SESSION_CALLS if use is Use.DEFAULT else ())
    check_immutable(StoredText(use, text, column or table), table, binder)
    return text


def key_type(text: str, table: TableDescriptor, binder: StatementBinder) -> SqlType:
    """Return the type of the stored key of an index."""
    return binder.database.keyed(_bound(StoredText(Use.INDEX_KEY, text, table), table, binder).type)


def check_immutable(stored: StoredText, table: TableDescriptor, binder: StatementBinder) -> None:
    """Check that the expression of a generated column or of an index is immutable.  Raises InvalidObjectDefinitionError."""
    if stored.use not in _NOT_IMMUTABLE:
        return
    count = len(binder.context.session_values)
    bound = _bound(stored, table, binder.in_zone("UTC"))
    # The values of now() and similar functions are parameters of a statement.
    if _volatilities(bound) - {Volatility.IMMUTABLE} or has_node(bound, Parameter):
        raise InvalidObjectDefinitionError(_NOT_IMMUTABLE[stored.use])
    if binder.session.settings["check_immutability"] == "on":
        if _depends_on_zone(stored, table, binder):
            raise InvalidObjectDefinitionError(_NOT_IMMUTABLE[stored.use], hint="Name a time zone, as in (t AT TIME ZONE 'UTC')::date.")
        if len(binder.context.session_values) > count or enums_by_label(stored, table, binder):
            raise InvalidObjectDefinitionError(_NOT_IMMUTABLE[stored.use])


def needs_session(old: TableDescriptor, new: TableDescriptor, binder: StatementBinder) -> bool:
    """Tell whether a change checks or computes rows in a way that depends on the session's time zone, user or other settings.

    The steps of a job have none of these, and other sessions would compute converted values with their own.
    """
    known = texts_of(old)
    for stored in texts_of(new):
        is_filled = isinstance(stored.holder, ColumnDescriptor) and stored.holder.is_filling
        is_checked = isinstance(stored.holder, CheckDescriptor) and stored.holder.is_valid
        if stored in known or stored.use is Use.GENERATED or not (is_checked or is_filled):
            continue
        table = old if stored.use is Use.CONVERSION else new
        bound = _bound(stored, table, binder)
        if Volatility.STABLE in _volatilities(bound) or _depends_on_user(stored, table, binder):
            return True
        if not is_same(bound, _bound(stored, table, binder.in_zone("UTC"))):
            return True
    return False


def enums_by_label(stored: StoredText, table: TableDescriptor, binder: StatementBinder) -> set[int]:
    """Return the ids of the enum types whose labels decide the value of an expression, as in `m::text`.  ALTER TYPE changes these."""
    scope = WriteTarget(table, binder.database.name).stored_scope
    bound = _bound(stored, table, binder)
    pairs = [(cast.operands[0].type, cast.type) for cast in find_nodes(bound, Cast)]
    pairs += [(call.type, TEXT) for call in find_nodes(bound, Call) if call.name.startswith("enum_")]
    # The binder has folded the casts of constants.
    for cast in find_all(stored_tree(stored.text, stored.use, table, binder.names), exp.Cast):
        if not cast.this.is_string and not isinstance(cast.this, exp.Null | exp.Array):
            pairs.append((binder.bind_scalar(cast.this, scope, stored.use.value).type, binder.type_named(cast.to)))
    labels = [[(each.element or each).labels for each in pair] for pair in pairs]
    return {each.type_id for pair in labels if None in pair for each in pair if each is not None}


def is_volatile(bound: Scalar) -> bool:
    """Tell whether an expression has another value with each call, as random() has."""
    return Volatility.VOLATILE in _volatilities(bound)


def _bound(stored: StoredText, table: TableDescriptor, binder: StatementBinder, tree: exp.Expr | None = None) -> Scalar:
    column = stored.holder if isinstance(stored.holder, ColumnDescriptor) else None
    tree = tree or stored_tree(stored.text, stored.use, table, binder.names)
    return binder.bind_for(tree, stored.use, WriteTarget(table, binder.database.name).stored_scope, column)


def _depends_on_zone(stored: StoredText, table: TableDescriptor, binder: StatementBinder) -> bool:
    tree = stored_tree(stored.text, stored.use, table, binder.names)
    for call in [each for each in find_all(tree, exp.Anonymous) if each.name == "age" and len(each.expressions) == 2]:
        # PostgreSQL takes age(a, b) for immutable, although its months depend on the zone.
        scope = WriteTarget(table, binder.database.name).stored_scope
        if all(binder.bind_scalar(each, scope, "age").type.definition.is_utc for each in call.expressions):
            call.set("expressions", [exp.AtTimeZone(this=each, zone=exp.Literal.string("UTC")) for each in call.expressions])
    return not is_same(*[_bound(stored, table, binder.in_zone(zone), tree) for zone in ("UTC", _OTHER_ZONE)])


def _depends_on_user(stored: StoredText, table: TableDescriptor, binder: StatementBinder) -> bool:
    """Tell whether an expression has current_user or a similar function, which the binder replaces by their values."""
    count = len(binder.context.session_values)
    _bound(stored, table, binder)
    return len(binder.context.session_values) > count


def _volatilities(bound: Scalar) -> set[Volatility]:
    return {call.overload.volatility for call in find_nodes(bound, Call)}
