"""Binds scalar expressions: finds the column of each name, the overload of each call and the type of each node.

    parsed tree ─▶ bind_scalar ─▶ bound tree ─▶ duckdb_sql (`dsdb.sql.duckdb.printer`)
                                            └─▶ compile_scalar (`dsdb.sql.ir.evaluate`)

Binding does not change the parsed tree.  now() and similar functions become extra parameters after the client's (STATEMENT_VALUES).  So a
plan can be reused, and all parts of one execution see the same time.

Not here: sub-queries (`BindContext.bind_subquery` binds them), `*` (`queries.select`).
"""

from dsdb.sql.bind.scalars import calls, conditions, leaves, operators, records, special_syntax
from dsdb.sql.bind.scalars.binder import BindContext, Binder, Scope, UserRules
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.scalars.routines.casts import bind_with_casts
from dsdb.sql.bind.scalars.routines.operators import bind_user_operator
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.types.sql_type import SqlType
from dsdb.sqlglot_copy import exp

RULE_FILES = (leaves, operators, conditions, special_syntax, calls, records)
"""Importing these modules registers their rules."""
USER_RULES = UserRules(bind_user_operator, bind_with_casts)


def bind_scalar(expr: exp.Expr, scope: Scope, context: BindContext, *, expected: SqlType | None = None) -> Scalar:
    """Bind one expression.

    expected: the type to which the result is implicitly cast.  Without it, the type of a NULL, quoted literal or parameter can be UNKNOWN.

    Raises: SqlError.
    """
    bound = Binder(scope, context, USER_RULES).bind(expr)
    return bound if expected is None else coerce(bound, expected)
