"""The functions by which bound expressions check the values of domains.

    DOMAIN_RULE(holds, schema, domain, constraint, message)
                                                      true, or an error if `holds` is false.
                                                      The constraint is '' for NOT NULL.
    DOMAIN_VALUE(value, name, parameters…)            the value, if it passes the test that the node has in its meta
    DOMAIN_ITEMS(array, name, parameters…)            true, if all items pass it

The evaluator and the printer handle the last two themselves, so that they compute the value only once.
"""

from dsdb.sql.errors import CheckViolationError, NotNullViolationError, SqlError
from dsdb.sql.functions.registry import define

RULE, TESTED_VALUE, TESTED_ITEMS = "DOMAIN_RULE(bool,text,text,text,text)", "DOMAIN_VALUE(each...)", "DOMAIN_ITEMS(each...)"


def _rule(holds: bool | None, schema: str, domain: str, constraint: str, message: str) -> bool:
    if holds is False:
        error: SqlError = (CheckViolationError if constraint else NotNullViolationError)(message)
        error.schema, error.datatype, error.constraint = schema, domain, constraint or None
        raise error
    return True


define(
    "DOMAIN_RULE(bool, text, text, text, text) -> bool",
    duckdb="(CASE WHEN NOT {0} THEN error((CASE WHEN {3} = '' THEN '[23502] ' ELSE '[23514] ' END) || {4}) ELSE TRUE END)",
    evaluate=_rule,
    strict=False,
    never_null=True,
)
define("DOMAIN_VALUE(each...) -> any", duckdb="{0}", evaluate=lambda value, *_: value, strict=False)
define("DOMAIN_ITEMS(each...) -> bool", duckdb="TRUE", evaluate=lambda *_: True, strict=False, never_null=True)
