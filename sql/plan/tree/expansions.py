"""Plans an expansion (`dsdb.sql.bind.queries.expansion`) for the row executor.

A run sees how many values they give before it makes any, and leaves many to DuckDB.
"""

from dsdb.sql.ir.properties import has_volatile
from dsdb.sql.ir.relational import Expansion
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.ir.scalars import Scalar, sorted_values
from dsdb.sql.plan.operators import Estimate, Operator, ProjectSet
from dsdb.sql.plan.tree.joins import plan_from
from dsdb.sql.plan.tree.scalars import filtered, plan_scalar, with_scalars
from dsdb.sql.plan.tree.scope import NoOrderError, Request, Scope

VALUES_EXPECTED = 10
"""Values that a call is expected to give."""


def plan_expansion(expansion: Expansion, scope: Scope, request: Request) -> Operator:
    """Plan an expansion.  Conditions and an order that do not concern its calls go to its FROM.  Raises DuckdbOnlyError, NoOrderError."""
    calls = dict(expansion.outputs)
    if not column_names(sorted_values(request.order)).isdisjoint(calls):
        raise NoOrderError
    may_push = not any(map(has_volatile, expansion.values))
    pushed = [each for each in request.conditions if may_push and column_names([each]).isdisjoint(calls)]
    source = plan_from(expansion, scope, Request(tuple(pushed), request.order, request.rows))

    def planned(call: Scalar) -> Scalar:
        return call.with_operands([plan_scalar(part, source.columns, scope) for part in call.operands])

    planned_calls = tuple(map(planned, calls.values()))
    before = with_scalars(source.estimate, planned_calls)
    rows = before.rows * VALUES_EXPECTED
    plan = ProjectSet(
        columns=(*source.columns, *calls),
        estimate=Estimate(rows, before.cost + rows, before.startup),
        source=source,
        calls=planned_calls,
        is_outer=expansion.is_outer,
    )
    return filtered(plan, [each for each in request.conditions if not any(each is other for other in pushed)], scope)
