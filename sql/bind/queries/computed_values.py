"""Takes calls of users' stable functions out of conditions, so that they run once, before the statement's plan.

    WHERE tenant = current_tenant()     ─▶     WHERE tenant = $computed

The value is then a parameter: it can pin a key or an index, and the engine can run the query.  PostgreSQL also calls these functions
before a plan runs, for its estimates.

Invariants:
- A call that a condition without columns may guard stays, and so does the call of a function that may call itself.
"""

import re
from functools import partial

from sqlglot import exp

from dsdb.sql.bind.bound import call_of, conjuncts_of, parameter, routine_of, type_of
from dsdb.sql.bind.facts import COMPUTED_VALUE
from dsdb.sql.bind.relational import Quantified, SubQuery
from dsdb.sql.bind.rewriting import is_volatile, rewritten
from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.functions import OVERLOADS, FunctionKind
from dsdb.sql.parse.trees import copy_of, find, walk

_COMPARISONS = (exp.EQ, exp.NEQ, exp.LT, exp.LTE, exp.GT, exp.GTE, exp.In, Quantified, exp.NullSafeEQ, exp.NullSafeNEQ)
_CONNECTORS = (exp.And, exp.Or, exp.Not)


def with_computed_values(condition: exp.Expr, computed: list[exp.Expr], *, is_policy: bool) -> exp.Expr:
    """Return a bound condition with parameters for the operands that can be computed first, which are added to `computed`.

    They stand before the statement values, the first one last.  is_policy: also take those under OR and NOT, and calls without arguments.
    """
    if not is_policy and any(find(part, exp.Column) is None for part in conjuncts_of(condition)):
        return condition

    parameter = partial(computed_parameter, computed=computed)

    def replace(node: exp.Expr) -> exp.Expr | None:
        if isinstance(node, _CONNECTORS if is_policy else exp.And):
            return None
        if routine_of(node) is not None:
            return parameter(node) if is_policy and not node.expressions and _can_be_computed(node) else node
        if find(node, exp.Column) is None or not (isinstance(node, _COMPARISONS) or call_of(node) is not None):
            return node
        return rewritten(node, lambda part: None if part is node else parameter(part) if _can_be_computed(part) else part)

    return rewritten(condition, replace)


def computed_parameter(value: exp.Expr, computed: list[exp.Expr]) -> exp.Expr:
    """Add a bound value to those that are computed first, and return the parameter that stands for it."""
    computed.append(copy_of(value))
    number = 1 - len(STATEMENT_VALUES) - len(computed)
    return COMPUTED_VALUE.set(parameter(number, type_of(value)), computed[-1])


def _can_be_computed(value: exp.Expr) -> bool:
    nodes = list(walk(value))
    routines = [called.routine for called in map(routine_of, nodes) if called is not None]
    if not routines or any(isinstance(node, exp.Column | SubQuery) or is_volatile(node) for node in nodes):
        return False
    if any(OVERLOADS[key].kind is not FunctionKind.SCALAR for key in map(call_of, nodes) if key is not None):
        return False
    return not any(re.search(rf'(?<![\w$]){re.escape(each.name)}"?\s*\(', each.body, re.IGNORECASE) for each in routines)
