"""Parses the statements about statistics objects.

CREATE STATISTICS [[IF NOT EXISTS] name] [(kind, …)] ON column | (expression), … FROM table
ALTER STATISTICS [IF EXISTS] name SET STATISTICS target | DEFAULT
"""

from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.object_names import ObjectName, take_object_name
from dsdb.sql.parse.phrases import take_relation, take_signed
from dsdb.sql.parse.schema.objects import Definition
from dsdb.sqlglot_copy import exp


class CreateStatisticsStatement(Definition, frozen=True, kw_only=True):
    """CREATE STATISTICS.  name: empty for a default one."""

    name: TableName
    if_not_exists: bool
    kinds: tuple[str, ...]
    keys: tuple[exp.Expr, ...]
    table: TableName

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "CREATE STATISTICS"


class AlterStatisticsStatement(Definition, frozen=True, kw_only=True):
    """ALTER STATISTICS … SET STATISTICS."""

    name: ObjectName
    if_exists: bool
    target: int

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "ALTER STATISTICS"


def parse_create_statistics(parser: Parser) -> CreateStatisticsStatement:
    """Parse CREATE STATISTICS."""
    if_not_exists = parser.take("IF", "NOT", "EXISTS")
    name = parser.name() if if_not_exists or parser.peek() not in ("ON", "(") else ()
    kinds = parser.columns()
    parser.expect("ON")
    keys = tuple(parser.listed(lambda: _key(parser)))
    parser.expect("FROM")
    table = take_relation(parser)
    if parser.take("AS") or parser.is_name():
        # PostgreSQL accepts an alias, and ignores it.
        parser.identifier()
        parser.columns()
    return CreateStatisticsStatement(name=name, if_not_exists=if_not_exists, kinds=kinds, keys=keys, table=table)


def _key(parser: Parser) -> exp.Expr:
    if parser.peek() == "(":
        return parser.wrapped(parser.scalar)
    return parser.scalar() if parser.after(1) in ("(", ".") else exp.Column(this=parser.identifier())


def parse_alter_statistics(parser: Parser, name: ObjectName | None = None) -> AlterStatisticsStatement:
    """Parse SET STATISTICS.  name: None after IF EXISTS, where it comes next."""
    named = name or take_object_name(parser, "STATISTICS")
    parser.expect("SET", "STATISTICS")
    return AlterStatisticsStatement(name=named, if_exists=name is None, target=-1 if parser.take("DEFAULT") else take_signed(parser))
