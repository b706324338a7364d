"""The closed set of bound statements, and the binding of each kind.

    a query, or a change of rows     WholeQuery, with its `Effects`
    CREATE TABLE, CREATE INDEX       their definitions
    EXPLAIN, DECLARE, PREPARE        the statement within, bound or described
    CALL                             the procedure and its arguments
    all others                       the `Command` that the parser gives

Invariants:
- Only scalars, queries and the names of types are trees in them.  `dsdb.sql.execute` hands unbound ones back to the binder.
- A schema change names only objects in schemas on which the user has USAGE, even if the user owns them.
- Only its owner alters a relation, and moves it only to a schema on which the owner has CREATE.
"""

from collections.abc import Mapping, Sequence
from typing import TypeAlias

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.create_table import CreateInvalidTable, CreateTable, bind_create_table
from dsdb.sql.bind.definitions.indexes import CreateIndex, bind_create_index
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.scalars.routines.calls import resolve_call
from dsdb.sql.bind.scalars.scalar import USER_RULES, bind_scalar
from dsdb.sql.bind.stored.reading import with_current_types
from dsdb.sql.catalog.code.routines import RoutineCall
from dsdb.sql.catalog.object_ids import type_oid
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.errors import (
    DatatypeMismatchError,
    FeatureNotSupportedError,
    IndeterminateTypeError,
    InsufficientPrivilegeError,
    UndefinedPreparedStatementError,
)
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.parse.admin.analyze import AnalyzeStatement
from dsdb.sql.parse.commands import Command
from dsdb.sql.parse.parser import DeclareStatement, DialectStatement, ExplainStatement, ParsedStatement, PrepareStatement, position_of
from dsdb.sql.parse.rights.grants import GrantStatement
from dsdb.sql.parse.rights.policies import PolicyStatement
from dsdb.sql.parse.schema.alter_actions import SetSchema
from dsdb.sql.parse.schema.alter_table import AlterPartitions, AlterStatement
from dsdb.sql.parse.schema.indexes import CreateIndexStatement, DropIndexStatement, ReindexStatement
from dsdb.sql.parse.schema.objects import CommentStatement
from dsdb.sql.parse.schema.sequences import AlterSequenceStatement
from dsdb.sql.parse.schema.tables import CreateTableStatement, TruncateStatement
from dsdb.sql.parse.schema.user_types import AlterTypeStatement
from dsdb.sql.parse.schema.views import RefreshStatement
from dsdb.sql.parse.session.calls import CallStatement, ExecuteStatement
from dsdb.sql.parse.session.cursors import CursorOptions
from dsdb.sql.parse.session.explain_options import ExplainOptions
from dsdb.sql.parse.session.transactions import TransactionStatement
from dsdb.sql.parse.trees import find_all
from dsdb.sql.parse.writes import WRITES, writes_in
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.sql_type import TEXT, UNKNOWN, SqlType
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.statements.result_partitions import bind_partition


class PreparedStatement(msgspec.Struct, frozen=True, kw_only=True):
    """A statement of PREPARE.  types: of its parameters; columns: of its result, None if it is no query."""

    statement: ParsedStatement
    types: tuple[SqlType, ...]
    columns: tuple[ResultColumn, ...] | None
    domains: Mapping[int, SqlType] = {}
    """Those that the statement converts parameters to, by number."""
    prepare_time: int = 0
    """As a TIMESTAMPTZ, once a session keeps it under a name."""
    is_from_sql: bool = False
    """Whether PREPARE made it, and not a message of the protocol."""
    source: str = ""
    """The whole text of that PREPARE."""

    @property
    def type_oids(self) -> tuple[int, ...]:
        """The types of its parameters, as clients are told them."""
        return tuple([type_oid(self.domains.get(number, type_)) for number, type_ in enumerate(self.types, start=1)])


class Prepare(msgspec.Struct, frozen=True):
    """PREPARE."""

    name: str
    prepared: PreparedStatement


class Explain(msgspec.Struct, frozen=True):
    """EXPLAIN.  text, partition: of the explained statement."""

    statement: "BoundStatement"
    options: ExplainOptions
    text: str
    partition: str | None = None
    unbound: int = 0
    """The number of parameters that get no values, with GENERIC_PLAN."""


class Declare(msgspec.Struct, frozen=True):
    """DECLARE … CURSOR FOR query.  text: of the query."""

    query: "BoundStatement"
    options: CursorOptions
    text: str


class ProcedureCall(msgspec.Struct, frozen=True):
    """A bound CALL.  arguments: a scalar for each input; columns: one for each output."""

    call: RoutineCall
    arguments: tuple[Scalar, ...]
    columns: tuple[ResultColumn, ...]


BoundStatement: TypeAlias = (
    WholeQuery | CreateTable | CreateInvalidTable | CreateIndex | Explain | Declare | Prepare | ProcedureCall | Command
)


def bind_statement(statement: ParsedStatement, binder: StatementBinder) -> BoundStatement:
    """Bind a statement.  Raises SqlErrors about it."""
    tree = statement.tree
    if isinstance(tree, exp.Expr):
        return _bind_tree(statement, tree, binder)
    _check_named_objects(tree, binder)
    match tree:
        case CreateTableStatement():
            with binder.formats():
                return bind_create_table(tree, binder)
        case CreateIndexStatement():
            return bind_create_index(tree, binder)
        case ExplainStatement():
            return _bind_explain(tree, binder, has_values=bool(statement.parameters))
        case DeclareStatement():
            return Declare(bind_statement(tree.query, binder), tree.options, tree.query.text)
        case CallStatement():
            return bind_procedure_call(tree, binder)
        case PrepareStatement():
            count = max(tree.statement.parameters, len(tree.types))
            declared = [UNKNOWN if node is None else binder.type_named(node) for node in tree.types]
            inner = StatementBinder(
                binder.catalog, binder.session, binder.compile_call, declared + [UNKNOWN] * (count - len(declared)), count
            )
            described = describe_general(msgspec.structs.replace(tree.statement, parameters=count), inner)
            return Prepare(tree.name, msgspec.structs.replace(described, source=statement.text))
        case ExecuteStatement():
            # The executor replaces the call of a known one.
            raise UndefinedPreparedStatementError(f'prepared statement "{tree.name}" does not exist')
        case TransactionStatement():
            raise FeatureNotSupportedError(f"{tree.tag} cannot be explained")
        case DialectStatement():
            raise FeatureNotSupportedError("only a client's statement can be in another dialect")
    return tree


def _bind_tree(statement: ParsedStatement, tree: exp.Expr, binder: StatementBinder) -> WholeQuery:
    if (present := with_current_types(tree, binder.names)) is not tree:
        statement, tree = msgspec.structs.replace(statement, tree=present), present
    if writes_in(tree):
        if statement.as_of is not None:
            raise FeatureNotSupportedError("AS OF SYSTEM TIME is not supported in a statement that changes rows")
        return binder.bind_writing(statement)
    query = binder.bind_query(tree) if statement.partition is None else bind_partition(tree, statement.partition, binder)
    if statement.as_of is not None and any(map(is_virtual, query.effects.reads)):
        raise FeatureNotSupportedError("virtual tables have no past: AS OF SYSTEM TIME is not supported for them")
    return query


def _bind_explain(tree: ExplainStatement, binder: StatementBinder, *, has_values: bool) -> Explain:
    inner, options = tree.statement, tree.options
    if options.partitions is not None:
        return Explain(bind_statement(msgspec.structs.replace(inner, partition=None), binder), options, inner.text, inner.partition)
    unbound = inner.parameters if options.is_generic and inner.row_tree is not None and not has_values else 0
    if unbound:
        untyped = StatementBinder(binder.catalog, binder.session, binder.compile_call, [UNKNOWN] * unbound, unbound)
        binder = StatementBinder(binder.catalog, binder.session, binder.compile_call, describe_general(inner, untyped).types, unbound)
    return Explain(bind_statement(inner, binder), options, inner.text, unbound=unbound)


def describe_general(statement: ParsedStatement, binder: StatementBinder) -> PreparedStatement:
    """Describe a statement that has a `row_tree`.  Raises IndeterminateTypeError, and the errors of the statement."""
    tree, rows = statement.tree, statement.row_tree
    assert rows is not None, statement
    bind_statement(statement, binder)
    types = binder.parameter_types.types(statement.parameters)
    used = {int(node.this.this) for node in find_all(rows, exp.Parameter)}
    for number, type_ in enumerate(types, start=1):
        if type_ == UNKNOWN and number not in used:
            raise IndeterminateTypeError(f"could not determine data type of parameter ${number}")
    columns = None
    if isinstance(tree, exp.Query | exp.Values) or (isinstance(tree, WRITES) and tree.args.get("returning")):
        # Only this second pass knows the types of all parameters from its start.
        columns = (binder.bind_writing(statement) if writes_in(tree) else binder.bind_query(tree)).columns
    types = tuple([TEXT if each == UNKNOWN else each for each in types])
    return PreparedStatement(statement=statement, types=types, columns=columns, domains=binder.parameter_types.domains)


def describe_call(statement: ParsedStatement, call: CallStatement, binder: StatementBinder) -> PreparedStatement:
    """Describe a CALL.  Raises the errors of the statement."""
    columns = bind_procedure_call(call, binder).columns
    types = [TEXT if each == UNKNOWN else each for each in binder.parameter_types.types(statement.parameters)]
    return PreparedStatement(statement=statement, types=tuple(types), columns=columns or None)


def result_columns(statement: ParsedStatement, binder: StatementBinder) -> tuple[ResultColumn, ...] | None:
    """Bind a query or a change of rows, and return its columns; None if it has no rows, and for other statements.  Raises SqlErrors."""
    tree = statement.tree
    if not isinstance(tree, (exp.Query, exp.Values, *WRITES)):
        return None
    bound = _bind_tree(statement, tree, binder)
    return bound.columns if not isinstance(tree, WRITES) or tree.args.get("returning") else None


def bind_argument(node: exp.Expr, number: int, type_: SqlType, binder: StatementBinder) -> Scalar:
    """Bind an argument of EXECUTE to the type of its parameter.  Raises SqlErrors."""
    with binder.formats():
        bound = bind_scalar(node, QueryScope((), ()), binder.context.within("an EXECUTE parameter"))
        try:
            return coerce(bound, type_, CastContext.ASSIGNMENT)
        except DatatypeMismatchError:
            raise DatatypeMismatchError(
                f"parameter ${number} of type {bound.type} cannot be coerced to the expected type {type_}",
                hint="You will need to rewrite or cast the expression.",
                position=position_of(node),
            ) from None


def bind_procedure_call(statement: CallStatement, binder: StatementBinder) -> ProcedureCall:
    """Find the procedure of a CALL, and bind its arguments.  Raises SqlErrors."""
    with binder.formats():
        scalars = Binder(QueryScope((), ()), binder.context.within("CALL arguments"), USER_RULES)
        call, arguments = resolve_call(statement.query.expressions[0], scalars, is_procedure=True)
    outputs = [(argument.name, type_) for argument, type_ in zip(call.routine.arguments, call.types) if argument.is_output]
    columns = [ResultColumn(name or f"column{number}", type_) for number, (name, type_) in enumerate(outputs, start=1)]
    return ProcedureCall(call, tuple(arguments), tuple(columns))


# ---- Rights on the objects that a schema change names ----


_Names = Sequence[Sequence[str]]


def _check_named_objects(tree: object, binder: StatementBinder) -> None:
    """Check the objects that a statement names, as far as they exist.  Raises InsufficientPrivilegeError.

    `dsdb.sql.ddl.core.checks` checks only what a statement has changed.  That alone would let other users run statements that change
    nothing, and learn about a table from their errors.  `dsdb.sql.ddl.graph` checks the statements that all kinds of objects share.
    """
    altered, names = _altered(tree), binder.names
    for name in (*altered, *_named_otherwise(tree)):
        if len(name) > 1:
            _check_right(name[-2], Right.USAGE, binder)
    for name in altered:
        index = names.index(name)
        relation = names.relation(name) if index is None else index[0]
        if relation is not None and not (isinstance(tree, ReindexStatement | RefreshStatement) and binder.access.maintains(relation)):
            binder.access.check_owner(relation)
    for action in tree.actions if isinstance(tree, AlterStatement) else ():
        if isinstance(action, SetSchema):
            _check_right(action.name, Right.CREATE, binder)


def _check_right(schema: str, right: Right, binder: StatementBinder) -> None:
    if not binder.names.rights_on(schema, binder.access) & right:
        raise InsufficientPrivilegeError(f"permission denied for schema {schema}")


def _altered(tree: object) -> _Names:
    """Return the names of the relations that a statement alters."""
    match tree:
        case AlterStatement() | AlterSequenceStatement() | CommentStatement() | ReindexStatement() | RefreshStatement():
            return [tree.name]
        case AlterPartitions():
            return [tree.name, tree.partition]
        case CreateTableStatement(parent=parent) if parent:
            return [parent]
        case DropIndexStatement():
            return tree.names
        case _ if isinstance(tree, CreateIndexStatement | PolicyStatement):
            return [tree.table]
    return []


def _named_otherwise(tree: object) -> _Names:
    """Return the names of objects in schemas for which a statement checks other rights itself."""
    match tree:
        case TruncateStatement():
            return tree.tables
        case AlterTypeStatement():
            return [tree.name]
        case AnalyzeStatement():
            return [name for name, _ in tree.tables]
        case GrantStatement(is_all=True):
            return [(str(name), "") for name in tree.names]
    return []
