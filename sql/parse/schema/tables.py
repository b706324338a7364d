"""Parses CREATE TABLE with the definitions of its columns, and TRUNCATE.

    CREATE [TEMPORARY | UNLOGGED] TABLE [IF NOT EXISTS] name (column | constraint | LIKE other, …) [INHERITS (parent, …)] storage
    CREATE [TEMPORARY | UNLOGGED] TABLE [IF NOT EXISTS] name [(column, …)] storage AS query [WITH [NO] DATA]
    CREATE [TEMPORARY | UNLOGGED] TABLE [IF NOT EXISTS] name PARTITION OF parent [(column clauses | constraint, …)] bound storage

Not here: `constraints`, and which clauses of a column contradict each other (`dsdb.sql.bind.definitions.tables`).
"""

from typing import TypeAlias

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, InvalidTableDefinitionError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_NAME, TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import is_string, take_cascade, take_collation, take_relation, take_text
from dsdb.sql.parse.schema.constraints import (
    NO_INHERIT,
    NOT_VALID,
    Constraint,
    is_constraint,
    take_constraint,
    take_constraint_name,
    take_marks,
)
from dsdb.sql.parse.schema.indexes import ColumnName
from dsdb.sql.parse.schema.partitions import BoundClause, PartitionBy, take_bound, take_partition_by
from dsdb.sql.parse.schema.sequences import SequenceOptions, take_always, take_identity
from dsdb.sql.parse.schema.storage import Persistence, StorageParameter, take_access_method, take_tablespace, take_with, take_with_data
from dsdb.sql.parse.session.calls import ExecuteStatement, parse_execute
from dsdb.sql.text.keywords import word_set
from dsdb.sqlglot_copy import exp

_LIKE_OPTIONS = ("COMMENTS", "COMPRESSION", "CONSTRAINTS", "DEFAULTS", "GENERATED", "IDENTITY", "INDEXES", "STATISTICS", "STORAGE")
_NO_COLUMN = word_set("ANY CASE CONSTRAINT FROM LIKE NOT SELECT UNIQUE VARIADIC")
"""Lenient: all other reserved words may name a new column."""
_ON_COMMIT = {"PRESERVE": "", "DELETE": "delete rows", "DROP": "drop"}


class Nullable(msgspec.Struct, frozen=True):
    """NULL."""


class NotNull(msgspec.Struct, frozen=True):
    """[CONSTRAINT name] NOT NULL [column] [NO INHERIT] [NOT VALID].  name: "" for a generated one."""

    column: ColumnName
    name: str
    is_no_inherit: bool
    is_valid: bool = True


class Default(msgspec.Struct, frozen=True):
    """DEFAULT expression."""

    expression: exp.Expr


class Generated(msgspec.Struct, frozen=True):
    """GENERATED ALWAYS AS (expression) [STORED | VIRTUAL]."""

    expression: exp.Expr
    is_virtual: bool = False


class Identity(msgspec.Struct, frozen=True):
    """GENERATED ALWAYS | BY DEFAULT AS IDENTITY [(options)]."""

    is_always: bool
    options: SequenceOptions


ColumnClause: TypeAlias = Nullable | NotNull | Default | Generated | Identity | Constraint


class ColumnDefinition(msgspec.Struct, frozen=True, kw_only=True):
    """name type [ALLOW NAN] [STORAGE mode] [COMPRESSION method] [COLLATE collation] clauses.  position: of the name."""

    name: str
    type: exp.DataType
    position: int | None = None
    storage: str | None = None
    compression: str | None = None
    collation: TableName | None = None
    clauses: tuple[ColumnClause, ...] = ()
    allows_nan: bool = False


class Like(msgspec.Struct, frozen=True, kw_only=True):
    """LIKE table.  options: what INCLUDING and EXCLUDING leave, in lower case."""

    table: TableName
    position: int
    options: frozenset[str]


TableElement: TypeAlias = ColumnDefinition | Constraint | NotNull


class CreateTableStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE TABLE with elements, or with a query and perhaps names for its columns.  on_commit: as in `TableDescriptor`."""

    name: TableName
    is_temporary: bool
    is_unlogged: bool
    if_not_exists: bool = False
    elements: tuple[TableElement | Like, ...] = ()
    columns: tuple[str, ...] = ()
    parameters: tuple[StorageParameter, ...] = ()
    on_commit: str = ""
    tablespace: str = ""
    query: exp.Expr | None = None
    call: ExecuteStatement | None = None
    """After AS.  The executor replaces it by the prepared query."""
    has_data: bool = True
    partition_by: PartitionBy | None = None
    parent: TableName = ()
    bound: BoundClause | None = None
    """With `parent`, after PARTITION OF.  The types in `elements` mean nothing then."""
    inherits: tuple[TableName, ...] = ()


class TruncateStatement(msgspec.Struct, frozen=True, kw_only=True):
    """TRUNCATE [TABLE] t [, …] [RESTART IDENTITY | CONTINUE IDENTITY] [CASCADE | RESTRICT]."""

    tables: tuple[TableName, ...]
    restart_identity: bool = False
    cascade: bool = False


def parse_create_table(parser: Parser, persistence: Persistence) -> CreateTableStatement:
    """Parse CREATE TABLE.  Lenient: a string may name the table or a column, and SELECT needs no AS."""
    if_not_exists = parser.take("IF", "NOT", "EXISTS")
    name = (_new_name(parser),) if is_string(parser) else parser.name()
    parent = parser.name() if parser.take("PARTITION", "OF") else ()
    has_list = not parent and parser.peek() == "(" and parser.after(1) != "SELECT"
    columns = parser.columns() if has_list and parser.after(2) in (",", ")") else ()
    elements = _elements(parser) if has_list and not columns else None
    if parent:
        elements = tuple(parser.wrapped_list(lambda: _partition_element(parser))) if parser.peek() == "(" else ()
    bound = take_bound(parser) if parent else None
    if parser.peek() == "OF":
        raise FeatureNotSupportedError("CREATE TABLE ... OF is not supported", position=parser.position())
    inherits = parser.wrapped_list(parser.name) if elements is not None and not parent and parser.take("INHERITS") else ()
    partition_by = None if elements is None else take_partition_by(parser)
    take_access_method(parser, "USING")
    parameters = () if parser.take("WITHOUT", "OIDS") else take_with(parser)
    on_commit = _on_commit(parser, is_temporary=persistence.is_temporary(name))
    tablespace = take_tablespace(parser)
    call = parse_execute(parser) if elements is None and parser.take("AS", "EXECUTE") else None
    query = _query(parser) if elements is None and call is None else None
    return CreateTableStatement(
        name=name,
        is_temporary=persistence.is_temporary(name),
        is_unlogged=persistence is Persistence.UNLOGGED,
        if_not_exists=if_not_exists,
        elements=elements or (),
        columns=columns,
        parameters=parameters,
        on_commit=on_commit,
        tablespace=tablespace,
        query=query,
        call=call,
        has_data=elements is not None or take_with_data(parser),
        partition_by=partition_by,
        parent=parent,
        bound=bound,
        inherits=tuple(inherits),
    )


def _new_name(parser: Parser) -> str:
    if parser.peek() == "''":
        raise parser.error()
    return take_text(parser, _NO_COLUMN)


def _on_commit(parser: Parser, *, is_temporary: bool) -> str:
    if not parser.take("ON", "COMMIT"):
        return ""
    if (verb := parser.expect_one(*_ON_COMMIT)) != "DROP":
        parser.expect("ROWS")
    if not is_temporary:
        raise InvalidTableDefinitionError("ON COMMIT can only be used on temporary tables")
    return _ON_COMMIT[verb]


def _query(parser: Parser) -> exp.Expr:
    if not parser.is_at("SELECT") and not parser.is_at("(", "SELECT"):
        parser.expect("AS")
    return parser.query()


def _elements(parser: Parser) -> tuple[TableElement | Like, ...]:
    def element() -> TableElement | Like:
        return _like(parser) if parser.take("LIKE") else take_element(parser)

    if parser.is_at("(", "WITH"):  # a query whose AS was forgotten
        parser.index += 1
        raise parser.error()
    return () if parser.take("(", ")") else tuple(parser.wrapped_list(element))


def _partition_element(parser: Parser) -> TableElement:
    if is_constraint(parser):
        return take_element(parser)
    column, clauses = ColumnName(position=parser.position(), name=parser.word(NO_NAME)), list[ColumnClause]()
    parser.take("WITH", "OPTIONS")
    while parser.peek() not in (",", ")", ""):
        clauses.append(_column_clause(parser, column))
    return ColumnDefinition(name=column.name, type=exp.DataType(this=exp.DType.TEXT), position=column.position, clauses=tuple(clauses))


def _like(parser: Parser) -> Like:
    position, table, options = parser.position(), parser.name(), frozenset[str]()
    while verb := parser.take_one("INCLUDING", "EXCLUDING"):
        chosen = map(str.lower, _LIKE_OPTIONS if parser.take("ALL") else [parser.expect_one(*_LIKE_OPTIONS)])
        options = options.union(chosen) if verb == "INCLUDING" else options.difference(chosen)
    return Like(table=table, position=position, options=options)


def take_element(parser: Parser) -> TableElement:
    """Take the definition of a column or constraint."""
    if not is_constraint(parser):
        return take_column_definition(parser)
    name = take_constraint_name(parser)
    return take_not_null(parser, name) or take_constraint(parser, name)


def take_not_null(parser: Parser, name: str | None) -> NotNull | None:
    """Take `NOT NULL column`, if it follows."""
    if not parser.take("NOT", "NULL"):
        return None
    column = ColumnName(position=parser.position(), name=parser.word(NO_NAME))
    marks = take_marks(parser, "NOT NULL", NO_INHERIT, NOT_VALID)
    return NotNull(column, name or "", NO_INHERIT in marks, NOT_VALID not in marks)


def take_column_definition(parser: Parser) -> ColumnDefinition:
    """Take the definition of a column."""
    begin, position, name, type_ = parser.index, parser.position(), _new_name(parser), parser.type_name()
    if parser.words[begin] == "REFERENCES" and type_.this is exp.DType.USERDEFINED:
        # A foreign key with a comma before it must not become a column of the parent's row type.
        parser.index = begin
        raise parser.error()
    allows_nan = parser.take("ALLOW", "NAN")
    storage = parser.word() if parser.take("STORAGE") else None
    compression = parser.word() if parser.take("COMPRESSION") else None
    collation, clauses = take_collation(parser), list[ColumnClause]()
    while parser.peek() not in (",", ")", ""):
        clauses.append(_column_clause(parser, ColumnName(name, position)))
        collation = collation or take_collation(parser)
    return ColumnDefinition(
        name=name,
        type=type_,
        position=position,
        storage=storage,
        compression=compression,
        collation=collation,
        clauses=tuple(clauses),
        allows_nan=allows_nan,
    )


def _column_clause(parser: Parser, column: ColumnName) -> ColumnClause:
    name = take_constraint_name(parser)
    if parser.take("NOT"):
        parser.expect("NULL")
        return NotNull(column, name or "", parser.take("NO", "INHERIT"))
    if parser.take("NULL"):
        return Nullable()
    if parser.take("DEFAULT"):
        return Default(parser.restricted_scalar())
    if parser.take("AS"):  # lenient
        return Generated(parser.wrapped(parser.scalar))
    if not parser.take("GENERATED"):
        return take_constraint(parser, name, column)
    is_always = parser.is_at("AS", "IDENTITY") or take_always(parser)  # lenient
    if not parser.is_at("AS", "("):
        return Identity(is_always, take_identity(parser))
    if not is_always:
        raise SqlSyntaxError("for a generated column, GENERATED ALWAYS must be specified", position=parser.position())
    parser.expect("AS")
    expression = parser.wrapped(parser.scalar)
    return Generated(expression, parser.take_one("STORED", "VIRTUAL") != "STORED")


def select_into(tree: exp.Expr) -> CreateTableStatement | None:
    """Take INTO out of a query, and return the equal CREATE TABLE … AS; None if it has no INTO."""
    first = tree
    while isinstance(first, exp.SetOperation | exp.Subquery):
        first = first.this
    into = first.args.get("into") if isinstance(first, exp.Select) else None
    if into is None:
        return None
    name = tuple([part.name for part in into.pop().this.parts])
    persistence = Persistence.TEMPORARY if into.args.get("temporary") else Persistence.PERMANENT
    return CreateTableStatement(
        name=name, is_temporary=persistence.is_temporary(name), is_unlogged=bool(into.args.get("unlogged")), query=tree
    )


def parse_truncate(parser: Parser) -> TruncateStatement:
    """Parse TRUNCATE."""
    parser.take("TABLE")
    tables = parser.listed(lambda: take_relation(parser))
    if verb := parser.take_one("RESTART", "CONTINUE"):
        parser.expect("IDENTITY")
    return TruncateStatement(tables=tuple(tables), restart_identity=verb == "RESTART", cascade=take_cascade(parser))
