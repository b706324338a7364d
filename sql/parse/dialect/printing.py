"""Prints parse trees in sqlglot's spelling, for messages.  Stored texts come from `dsdb.sql.bind.stored.printer`."""

from typing import ClassVar

from dsdb.sql.parse.dialect.json_nodes import Formatted, IsJson, JsonCall, JsonMember
from dsdb.sql.parse.dialect.nodes import (
    HAS_PARENTHESES,
    AliasedJoin,
    CatalogCall,
    CurrentOf,
    IsDocument,
    OverridingInsert,
    PrefixOperator,
    SearchedCTE,
    UserOperator,
    VersionedReturning,
    XmlCall,
)
from dsdb.sql.parse.trees import copy_of, walk
from dsdb.sqlglot_copy import ErrorLevel, Postgres, PostgresGenerator, exp


class _Generator(PostgresGenerator):
    TRANSFORMS: ClassVar = {
        **PostgresGenerator.TRANSFORMS,
        exp.Operator: lambda self, node: f"{self.sql(node, 'this')} {node.args['operator']} {self.sql(node, 'expression')}",
        exp.HexString: lambda _, node: f"x'{node.name}'",
        PrefixOperator: lambda self, node: f"{node.args['operator']} {self.sql(node, 'this')}",
        CurrentOf: lambda self, node: f"CURRENT OF {self.sql(node, 'this')}",
        UserOperator: lambda self, node: f"{self.sql(node, 'this')} {node.written_symbol} {self.sql(node, 'expression')}".lstrip(),
        CatalogCall: PostgresGenerator.anonymous_sql,
        JsonCall: PostgresGenerator.anonymous_sql,
        XmlCall: PostgresGenerator.anonymous_sql,
        IsDocument: lambda self, node: f"{self.sql(node, 'this')} IS DOCUMENT",
        Formatted: lambda self, node: f"{self.sql(node, 'this')} FORMAT JSON",
        JsonMember: lambda self, node: f"{self.sql(node, 'this')} : {self.sql(node, 'expression')}",
        IsJson: lambda self, node: f"{self.sql(node, 'this')} IS JSON",
        OverridingInsert: PostgresGenerator.insert_sql,
        AliasedJoin: PostgresGenerator.join_sql,
        VersionedReturning: PostgresGenerator.returning_sql,
        SearchedCTE: PostgresGenerator.cte_sql,
    }


def sql_of(node: exp.Expr) -> str:
    """Print a parsed node.  The text may lack clauses, or need more parentheses."""
    node = copy_of(node)
    for part in [each for each in walk(node) if each is not node and HAS_PARENTHESES.is_on(each)]:
        part.replace(exp.Paren()).set("this", part)
    return _Generator(dialect=Postgres, unsupported_level=ErrorLevel.IGNORE).generate(node, copy=False)
