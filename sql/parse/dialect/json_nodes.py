"""The nodes of SQL/JSON's syntax.  A clause that consists of keywords is a text, with these in their full form."""

from typing import ClassVar

from dsdb.sql.parse.dialect.nodes import CatalogCall
from dsdb.sqlglot_copy import exp

QUERY_CLAUSES = ("returning", "format", "path", "wrapper", "quotes", "on_empty", "on_error")
"""The clauses that JSON_QUERY shares with the columns of JSON_TABLE, in their order."""
JSON_AGGREGATE_CALLS = ("json_arrayagg", "json_objectagg")
WITH_UNIQUE_KEYS, ABSENT_ON_NULL = "WITH UNIQUE KEYS", "ABSENT ON NULL"


class JsonCall(CatalogCall):
    """A call such as JSON_VALUE(…) with a clause.  One without clauses is an ordinary call, which may mean a user's function."""

    arg_types: ClassVar = {
        **exp.Anonymous.arg_types,
        **dict.fromkeys(("query", "order", "nulls", "unique", "path_name", "passing", "columns", *QUERY_CLAUSES), False),
    }


class Formatted(exp.Expression):
    """A value with FORMAT JSON."""

    arg_types: ClassVar = {"this": True, "format": True}


class JsonMember(exp.Expression):
    """`this : expression` in JSON_OBJECT."""

    arg_types: ClassVar = {"this": True, "expression": True}


class PassedValue(exp.Expression):
    """`this AS expression`: an item of PASSING, XMLATTRIBUTES, XMLFOREST or XMLNAMESPACES."""

    arg_types: ClassVar = {"this": True, "expression": True}


class JsonBehavior(exp.Expression):
    """What precedes ON EMPTY or ON ERROR.  this: its words; expression: the value after DEFAULT."""

    arg_types: ClassVar = {"this": True, "expression": False}


class JsonColumn(exp.Expression):
    """A column of JSON_TABLE.  kind: FOR ORDINALITY, EXISTS, or none; returning: its type."""

    arg_types: ClassVar = {"this": True, **dict.fromkeys(("kind", *QUERY_CLAUSES), False)}


class NestedColumns(exp.Expression):
    """NESTED PATH in JSON_TABLE."""

    arg_types: ClassVar = {"path": True, "path_name": False, "columns": True}


class IsJson(exp.Expression):
    """IS JSON.  kind: ARRAY, OBJECT, SCALAR, or none."""

    arg_types: ClassVar = {"this": True, "kind": False, "unique": False}
