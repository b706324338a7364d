"""Parses the statements about indexes.

CREATE [UNIQUE] INDEX [CONCURRENTLY] [[IF NOT EXISTS] name] ON table [USING method] (key, …)
    [INCLUDE (column, …)] [NULLS [NOT] DISTINCT] [WITH (…)] [TABLESPACE name] [WHERE predicate]
DROP INDEX [CONCURRENTLY] [IF EXISTS] name [, …] [CASCADE]
REINDEX [(options)] TABLE | INDEX | SCHEMA [CONCURRENTLY] name
REINDEX [(options)] DATABASE | SYSTEM [CONCURRENTLY] [name]
CLUSTER [(options) | VERBOSE] [table [USING index] | index ON table]
"""

from typing import NamedTuple

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_NAME, TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.dialect.nodes import HAS_PARENTHESES
from dsdb.sql.parse.phrases import switch_of, take_cascade, take_options, take_relation
from dsdb.sql.parse.schema.objects import Definition
from dsdb.sql.parse.schema.storage import StorageParameter, take_parameters, take_tablespace, take_with
from dsdb.sqlglot_copy import exp


class ColumnName(NamedTuple):
    """A column that a definition names.  position: in the text, for errors; is_descending: only in a primary key."""

    name: str
    position: int | None = None
    is_descending: bool = False


class IndexKey(msgspec.Struct, frozen=True, kw_only=True):
    """A key of a new index.  value: a column or an expression, with its COLLATE; operator_class: empty for the default one."""

    value: exp.Expr
    operator_class: str
    class_options: tuple[StorageParameter, ...]
    is_descending: bool
    has_other_nulls: bool
    """Whether NULLs are at the other end than by default."""


class CreateIndexStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE INDEX.  name: empty for a default one; position: of the table's name; included: the columns of INCLUDE."""

    name: str
    table: TableName
    position: int
    method: str
    keys: tuple[IndexKey, ...]
    included: tuple[ColumnName, ...]
    nulls_distinct: bool
    parameters: tuple[StorageParameter, ...]
    predicate: exp.Expr | None
    is_unique: bool
    if_not_exists: bool
    tablespace: str = ""
    is_concurrent: bool = False
    """Whether it is built online even on a small table, so that no writer waits."""


class DropIndexStatement(msgspec.Struct, frozen=True, kw_only=True):
    """DROP INDEX."""

    names: tuple[TableName, ...]
    if_exists: bool = False
    cascade: bool = False


class ReindexStatement(msgspec.Struct, frozen=True, kw_only=True):
    """REINDEX TABLE, or REINDEX INDEX if is_index."""

    name: TableName
    is_index: bool


class ReindexAllStatement(Definition, frozen=True, kw_only=True):
    """REINDEX of a `kind`: SCHEMA, DATABASE or SYSTEM.  name: None for the current database."""

    kind: str
    name: str | None

    @property
    def tag(self) -> str:
        """Its name in errors."""
        return f"REINDEX {self.kind}"


class ClusterTableStatement(Definition, frozen=True, kw_only=True):
    """CLUSTER.  table: empty for all tables; index: None for the one that is marked."""

    table: TableName
    index: str | None

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "CLUSTER"


def parse_create_index(parser: Parser, *, is_unique: bool = False) -> CreateIndexStatement:
    """Parse CREATE INDEX."""
    is_concurrent = parser.take("CONCURRENTLY")
    if_not_exists = parser.take("IF", "NOT", "EXISTS")
    name = parser.word(NO_NAME) if if_not_exists or parser.peek() != "ON" else ""
    parser.expect("ON")
    position, table = parser.position(), take_relation(parser)
    method = parser.word(NO_NAME) if parser.take("USING") else ""
    keys = tuple(parser.wrapped_list(lambda: take_index_key(parser)))
    # Lenient: USING HASH may follow the columns, as in a primary key.
    method = method or take_hash(parser)
    included, nulls_distinct = take_included(parser), take_nulls_distinct(parser)
    method = method or take_hash(parser)
    parameters = take_with(parser)
    return CreateIndexStatement(
        name=name,
        table=table,
        position=position,
        method=method or "btree",
        keys=keys,
        included=included,
        nulls_distinct=nulls_distinct,
        parameters=parameters,
        tablespace=take_tablespace(parser),
        predicate=parser.scalar() if parser.take("WHERE") else None,
        is_unique=is_unique,
        if_not_exists=if_not_exists,
        is_concurrent=is_concurrent,
    )


def take_index_key(parser: Parser) -> IndexKey:
    """Take `value [COLLATE name] [class [(options)]] [ASC | DESC] [NULLS FIRST | LAST]`.  Lenient: an expression needs no parentheses."""
    is_one_token = parser.after(1) in (",", ")", "ASC", "DESC") and parser.peek() != "("
    value = exp.Column(this=parser.identifier()) if is_one_token else parser.scalar()
    if isinstance(value, exp.Collate) and isinstance(value.this, exp.Collate) and not any(map(HAS_PARENTHESES.is_on, (value, value.this))):
        raise SqlSyntaxError("multiple COLLATE clauses not allowed", position=parser.position())
    operator_class = parser.name()[-1] if parser.is_name() and parser.after(1) not in ("FIRST", "LAST") else ""
    options = take_parameters(parser) if operator_class and parser.peek() == "(" else ()
    is_descending = parser.take_one("ASC", "DESC") == "DESC"
    has_other_nulls = parser.take("NULLS") and (parser.expect_one("FIRST", "LAST") == "FIRST") != is_descending
    return IndexKey(
        value=value, operator_class=operator_class, class_options=options, is_descending=is_descending, has_other_nulls=has_other_nulls
    )


def take_key_columns(parser: Parser, *, has_order: bool = False) -> tuple[ColumnName, ...]:
    """Take `(column, …)`.  has_order: ASC or DESC may follow each."""

    def column() -> ColumnName:
        position = parser.position()
        return ColumnName(parser.word(), position, has_order and parser.take_one("ASC", "DESC") == "DESC")

    return tuple(parser.wrapped_list(column))


def take_included(parser: Parser) -> tuple[ColumnName, ...]:
    """Take `[INCLUDE (column, …)]`."""
    return take_key_columns(parser) if parser.take("INCLUDE") else ()


def take_hash(parser: Parser) -> str:
    """Take `[USING HASH]`.  Return the method, or ""."""
    return "hash" if parser.take("USING", "HASH") else ""


def take_nulls_distinct(parser: Parser) -> bool:
    """Take `[NULLS [NOT] DISTINCT]`.  Return whether they are."""
    return parser.take("NULLS", "DISTINCT") or not parser.take("NULLS", "NOT", "DISTINCT")


def parse_drop_index(parser: Parser) -> DropIndexStatement:
    """Parse DROP INDEX."""
    parser.take("CONCURRENTLY")
    return DropIndexStatement(if_exists=parser.take("IF", "EXISTS"), names=tuple(parser.listed(parser.name)), cascade=take_cascade(parser))


def parse_reindex(parser: Parser) -> ReindexStatement | ReindexAllStatement:
    """Parse REINDEX.  Its options change nothing."""
    if parser.peek() == "(":
        for option, value in take_options(parser, "REINDEX", ("verbose", "concurrently")).items():
            switch_of(option, value)
    if kind := parser.take_one("DATABASE", "SCHEMA", "SYSTEM"):
        if parser.take("CONCURRENTLY") and kind == "SYSTEM":
            raise FeatureNotSupportedError("cannot reindex system catalogs concurrently")
        return ReindexAllStatement(kind=kind, name=parser.word(NO_NAME) if parser.peek() or kind == "SCHEMA" else None)
    is_index = parser.expect_one("INDEX", "TABLE") == "INDEX"
    parser.take("CONCURRENTLY")
    return ReindexStatement(name=parser.name(), is_index=is_index)


def parse_cluster(parser: Parser) -> ClusterTableStatement:
    """Parse CLUSTER."""
    if not parser.take("VERBOSE") and parser.peek() == "(":
        switch_of("verbose", take_options(parser, "CLUSTER", ("verbose",))["verbose"])
    name = parser.name() if parser.peek() else ()
    if len(name) == 1 and parser.take("ON"):
        return ClusterTableStatement(table=parser.name(), index=name[0])
    return ClusterTableStatement(table=name, index=parser.word(NO_NAME) if parser.take("USING") else None)
