"""Makes the engine evaluate a draw (`dsdb.sql.ir.rewriting.with_draws_as_columns`) once, although its SQL has several copies of it.

    nullif(random(), 0)   ─▶   list_transform([{v0: random()}], lambda drawn: nullif(drawn.v0, 0))[1]

Not here: draws in the arguments of aggregates and in sort keys (`dsdb.sql.plan.engine_rewrites.draws`).
"""

from dsdb.sql.duckdb.large_values import large_values_in_text
from dsdb.sql.functions import FunctionKind
from dsdb.sql.ir.properties import is_draw, origin_of
from dsdb.sql.ir.relational import Quantified, SubQuery
from dsdb.sql.ir.rewriting import nodes_in, rewritten
from dsdb.sql.ir.scalars import Call, CellValue, ColumnRef, EngineText, Render, Scalar, engine_text


def engine_with_draws(node: Scalar, render: Render) -> str | None:
    """Print a scalar as a lambda over its draws; None if it has no draw as an operand.

    A lambda cannot contain sub-queries, aggregates or windows, so these are passed in as well.
    """
    if _is_passed(node) or not _has_draw(node):
        return None
    fields: dict[object, tuple[str, str]] = {}

    def replace(part: Scalar) -> Scalar | None:
        if not _is_passed(part):
            return None
        text = render(part)
        name, _ = fields.setdefault((origin_of(part), text), (f"v{len(fields)}", text))
        return engine_text(f"drawn.{name}", part.type)

    body = rewritten(node, replace)
    with large_values_in_text():
        return f"list_transform([{{{', '.join([f'{name}: {text}' for name, text in fields.values()])}}}], lambda drawn: {render(body)})[1]"


def _has_draw(node: Scalar) -> bool:
    """Tell whether a draw is passed to the lambda of a scalar, by itself or in a sub-query."""
    if isinstance(node, SubQuery | Quantified):
        return any(map(is_draw, nodes_in(node)))
    return is_draw(node) if _is_passed(node) else any(map(_has_draw, node.operands))


def _is_passed(node: Scalar) -> bool:
    """Tell whether a node is evaluated outside the lambda."""
    if isinstance(node, Call):
        return is_draw(node) or node.overload.kind is not FunctionKind.SCALAR
    return isinstance(node, ColumnRef | CellValue | EngineText | SubQuery | Quantified)
