"""Binds ON CONFLICT: the unique indexes that it names, and DO UPDATE over the existing row and `excluded`, the proposed one."""

from collections.abc import Sequence

import msgspec

from dsdb.sql.bind.facts import CHECKS_INSERTED_ONLY
from dsdb.sql.bind.queries.scope import QueryScope, Relation
from dsdb.sql.bind.queries.state import Clause, Environment, allow_clauses
from dsdb.sql.bind.writes.actions import WriteBinder
from dsdb.sql.bind.writes.bound_write import Conflict
from dsdb.sql.catalog.policies import SELECT, UPDATE
from dsdb.sql.catalog.postgres_versions import POSTGRES_15
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import InvalidColumnReferenceError, ObjectNotInStateError, SqlSyntaxError, UndefinedObjectError, WrongObjectTypeError
from dsdb.sql.functions.formats import in_formats
from dsdb.sql.ir.implication import follows
from dsdb.sql.ir.rewriting import column_names, find_nodes, with_columns
from dsdb.sql.ir.scalars import Cast, ColumnRef, Parameter, Scalar, column, conjuncts_of
from dsdb.sql.parse.parser import position_of
from dsdb.sql.table.writer import IndexEntries
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS
from dsdb.sqlglot_copy import exp

EXCLUDED = "excluded"


def bind_conflict(write: WriteBinder, node: exp.Expr, outer: Environment) -> Conflict:
    """Bind ON CONFLICT.  Raises SqlErrors."""
    allow_clauses(node, "expressions", "action", "conflict_keys", "constraint", "where", "index_predicate")
    conflict, relation = _target(write, node)._replace(checks_inserted_only=CHECKS_INSERTED_ONLY.is_on(node)), write.relation
    check_arbiters(conflict.arbiters)
    if node.args["action"].name.upper() == "DO NOTHING":
        return conflict
    if not conflict.has_target:
        raise SqlSyntaxError(
            "ON CONFLICT DO UPDATE requires inference specification or constraint name",
            hint="For example, ON CONFLICT (column_name).",
            position=position_of(node),
        )
    if any(index.is_exclusive for index in conflict.arbiters):
        raise WrongObjectTypeError("ON CONFLICT DO UPDATE not supported with exclusion constraints")
    names = {name: write.state.duckdb_name() for name in (*relation.source.positions, *relation.computed)}
    proposed = {each.duckdb_name: column(names[each.duckdb_name], each.type, nullable=True) for each in relation.source.columns}
    columns = tuple([msgspec.structs.replace(each, duckdb_name=names[each.duckdb_name]) for each in relation.relation.columns])
    relations = (relation.relation, Relation(alias=EXCLUDED, columns=columns, row_type=relation.named))
    scope = QueryScope(relations, relation.relation.columns + columns, None, outer.ctes)
    action, where = write.update(node.expressions, scope), node.args.get("where")
    if where is not None:
        action = msgspec.structs.replace(action, condition=write.add(write.state.condition(where.this, scope, Clause.WHERE)))
    used = write.used_names()
    relation.check_reads([name for name, other in names.items() if name in used or other in used])
    relation.computed |= {names[name]: with_columns(value, proposed) for name, value in relation.computed.items()}
    action = write.guarded(write.checked(action, is_read=True), (UPDATE, SELECT), "new")
    return conflict._replace(update=action, excluded=tuple([each.name for each in proposed.values()]))


def check_arbiters(arbiters: Sequence[IndexEntries]) -> None:
    """Raise ObjectNotInStateError if one of some indexes is deferrable."""
    if any(index.index.is_deferrable for index in arbiters):
        raise ObjectNotInStateError("ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters")


def no_arbiter_error() -> InvalidColumnReferenceError:
    """Return the error for a clause that names no index."""
    return InvalidColumnReferenceError("there is no unique or exclusion constraint matching the ON CONFLICT specification")


def _target(write: WriteBinder, node: exp.Expr) -> Conflict:
    """Find the unique indexes and EXCLUDE constraints that a clause names.  Raises UndefinedObjectError, InvalidColumnReferenceError."""
    indexes = [index for index in (write.writer.primary, *write.writer.secondary) if index.index.is_valid]
    unique = [index for index in indexes if index.is_unique or index.is_deferrable or index.is_exclusive]
    if (constraint := node.args.get("constraint")) is not None:
        return _by_constraint(write, constraint.name, unique)
    if node.args.get("conflict_keys"):
        return _by_inference(write, node, unique)
    return Conflict(tuple(unique), has_target=False)


def _by_constraint(write: WriteBinder, name: str, unique: Sequence[IndexEntries]) -> Conflict:
    """Find the index of ON CONSTRAINT, and check that the user may read its columns."""
    table = write.table
    named = [index for index in unique if index.index.name == name and (index.is_primary or index.index.is_constraint)]
    if not named:
        raise UndefinedObjectError(f'constraint "{name}" for table "{table.name}" does not exist')
    ids = [part.column_id for part in named[0].index.columns]
    write.relation.check(Right.SELECT, [at for at, each in enumerate(table.columns) if each.column_id in ids])
    return Conflict(tuple(named))


def _by_inference(write: WriteBinder, node: exp.Expr, unique: Sequence[IndexEntries]) -> Conflict:
    """Find the indexes that have the keys of a clause, and whose predicates follow from its WHERE, or may do so for some parameters."""
    wanted, given = _inferred(write, node)
    known = [(index, *_keys(write, index, wanted, given)) for index in unique if not index.is_exclusive]
    found = _with_keys(wanted, [(index, keys) for index, keys, needed in known if not needed])
    has_parameters = any(find_nodes(each, Parameter) for each in given)
    unproved = [(index, needed) for index, keys, needed in known if keys == wanted and needed and has_parameters]
    if not found and not unproved and not write.state.context.is_validating:
        raise no_arbiter_error()
    return Conflict(tuple(found), unproved=tuple(unproved), given=given)


def _with_keys(wanted: set[int | Scalar], indexes: Sequence[tuple[IndexEntries, set[int | Scalar]]]) -> list[IndexEntries]:
    """Return the indexes with exactly some keys, or else those whose keys differ only in details of their types."""
    if exact := [index for index, keys in indexes if keys == wanted]:
        return exact
    # Released versions ignore the collations and modifiers within an expression, and take VARCHAR for TEXT.
    return [index for index, keys in indexes if len(keys) == len(wanted) and set(map(_outline, keys)) == set(map(_outline, wanted))]


def _inferred(write: WriteBinder, node: exp.Expr) -> tuple[set[int | Scalar], list[Scalar]]:
    """Bind the keys of a clause, as ids of columns or as expressions, and the conjuncts of their WHERE."""
    state, relation, where = write.state, write.relation, node.args.get("index_predicate")
    scope = QueryScope((relation.relation,), relation.relation.columns)
    raw = [key.this if isinstance(key, exp.Ordered) else key for key in node.args["conflict_keys"]]
    for key in raw:
        if isinstance(key, exp.Column):
            relation.column(key)
    # The expressions of indexes are bound in the same way.
    postgres, state.context.postgres = state.context.postgres, POSTGRES_15
    with in_formats(DEFAULT_FORMATS):
        keys = [state.scalar(key.unnest(), scope, Clause.CONFLICT) for key in raw]
        given = conjuncts_of(None if where is None else state.condition(where.this, scope, Clause.WHERE))
    state.context.postgres = postgres
    relation.check_reads(column_names([*keys, *given]))
    ids = {name: write.table.columns[at].column_id for name, at in relation.source.positions.items()}
    wanted: set[int | Scalar] = {ids[key.name] if isinstance(key, ColumnRef) else key for key in map(relation.expanded, keys)}
    return wanted, list(map(relation.expanded, given))


def _outline(key: int | Scalar) -> object:
    """Return a value that is equal for keys whose types differ only in details."""
    return key if isinstance(key, int) else (type(key), key.signature(), key.type.kind, *map(_outline, key.operands))


def _keys(
    write: WriteBinder, entries: IndexEntries, wanted: set[int | Scalar], given: list[Scalar]
) -> tuple[set[int | Scalar], list[Scalar]]:
    """Return the keys of an index, and the conjuncts of its predicate that do not follow from some conditions."""
    index, table, columns = entries.index, write.table, write.relation.source.columns
    scope = QueryScope((Relation(alias=table.name, columns=columns),), columns)
    computed = {each.column_id: write.binder.bind_stored(each.text, Use.INDEX_KEY, table, scope) for each in index.expressions}
    needed = None if index.predicate is None else write.binder.bind_stored(index.predicate, Use.INDEX_PREDICATE, table, scope)
    keys = [computed.get(part.column_id, part.column_id) for part in index.columns]
    ids = {name: table.columns[at].column_id for name, at in write.relation.source.positions.items()}

    def uncollated(key: int | Scalar) -> int | Scalar:
        """Return a key without its clause COLLATE, which ON CONFLICT need not repeat."""
        if not isinstance(key, Cast) or not key.is_collated or key in wanted:
            return key
        [operand] = key.operands
        return ids[operand.name] if isinstance(operand, ColumnRef) else operand

    return set(map(uncollated, keys)), [part for part in conjuncts_of(needed) if not follows(part, given)]
