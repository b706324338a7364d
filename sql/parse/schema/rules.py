"""Parses CREATE [OR REPLACE] RULE name AS ON command TO table [WHERE condition] DO [ALSO | INSTEAD] {NOTHING | statement}."""

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.cursor import NO_NAME, TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.schema.objects import Definition
from dsdb.sqlglot_copy import exp


class CreateRuleStatement(Definition, frozen=True, kw_only=True):
    """CREATE RULE.  command: in lower case; action: None for NOTHING."""

    name: str
    or_replace: bool
    command: str
    table: TableName
    condition: exp.Expr | None
    is_instead: bool
    action: exp.Expr | None

    @property
    def tag(self) -> str:
        """See `Definition`."""
        return "CREATE RULE"


def unsupported_rule(what: str) -> FeatureNotSupportedError:
    """Return the error for a kind of rule."""
    return FeatureNotSupportedError(f"a rule {what} is not supported", hint="Use a trigger; on a view, an INSTEAD OF trigger.")


def parse_create_rule(parser: Parser, *, or_replace: bool) -> CreateRuleStatement:
    """Parse CREATE RULE."""
    name = parser.word(NO_NAME)
    parser.expect("AS", "ON")
    command = parser.expect_one("SELECT", "INSERT", "UPDATE", "DELETE").lower()
    parser.expect("TO")
    table, condition = parser.name(), parser.scalar() if parser.take("WHERE") else None
    parser.expect("DO")
    is_instead = parser.take_one("ALSO", "INSTEAD") == "INSTEAD"
    if parser.peek() in ("(", "NOTIFY"):
        raise unsupported_rule("with NOTIFY or a list of actions")
    action = None if parser.take("NOTHING") else parser.row_statement()
    return CreateRuleStatement(
        name=name, or_replace=or_replace, command=command, table=table, condition=condition, is_instead=is_instead, action=action
    )
