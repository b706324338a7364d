"""Hoists calls of users' stable functions out of conditions, so that they run once, before the statement's plan.

    WHERE tenant = current_tenant()     ─▶     WHERE tenant = $computed

The value is then a parameter: it can pin a key or an index, and DuckDB can run the query.  PostgreSQL also calls these functions
before a plan runs, for its estimates.

Invariants:
- A call is not hoisted if a conjunct without columns may guard it, or if its function may be recursive.
"""

import re
from functools import partial

from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.functions import FunctionKind
from dsdb.sql.ir.properties import is_volatile
from dsdb.sql.ir.relational import Quantified, SubQuery, own_nodes
from dsdb.sql.ir.rewriting import has_node, rewritten
from dsdb.sql.ir.scalars import And, Call, ColumnRef, Comparison, InList, Not, Or, Parameter, Scalar, conjuncts_of, routine_of


def with_computed_values(condition: Scalar, computed: list[Scalar], *, is_policy: bool) -> Scalar:
    """Return a bound condition with parameters for the operands that can be computed first, which are added to `computed`.

    They precede the statement values, in reverse order.  is_policy: also hoist those under OR and NOT, and calls without arguments.
    """
    if not is_policy and not all(has_node(part, ColumnRef) for part in conjuncts_of(condition)):
        return condition

    parameter = partial(computed_parameter, computed=computed)

    def replace(node: Scalar) -> Scalar | None:
        if isinstance(node, And | Or | Not if is_policy else And):
            return None
        if routine_of(node) is not None:
            return parameter(node) if is_policy and not node.operands and _can_be_computed(node) else node
        if not has_node(node, ColumnRef) or not isinstance(node, Comparison | InList | Quantified | Call):
            return node
        return rewritten(node, lambda part: None if part is node else parameter(part) if _can_be_computed(part) else part)

    return rewritten(condition, replace)


def computed_parameter(value: Scalar, computed: list[Scalar]) -> Scalar:
    """Add a bound value to those that are computed first, and return the parameter that stands for it."""
    computed.append(value)
    number = 1 - len(STATEMENT_VALUES) - len(computed)
    return Parameter(number, computed=value, type=value.type)


def _can_be_computed(value: Scalar) -> bool:
    nodes = own_nodes(value)
    routines = [called.routine for called in map(routine_of, nodes) if called is not None]
    if not routines or any(isinstance(node, ColumnRef | SubQuery) or is_volatile(node) for node in nodes):
        return False
    if any(node.overload.kind is not FunctionKind.SCALAR for node in nodes if isinstance(node, Call)):
        return False
    return not any(re.search(rf'(?<![\w$]){re.escape(each.name)}"?\s*\(', each.body, re.IGNORECASE) for each in routines)
