"""Evaluates a volatile value once, although a bound scalar or its SQL for the engine has several copies of it.

    CASE floor(random() * 2) WHEN 0 THEN 'a' WHEN 1 THEN 'b' END      has a copy of random() in each branch
    nullif(random(), 0)                                               the engine copies the first argument

A *draw* is a volatile call without an effect, such as random() or gen_random_uuid().  Nobody can observe whether or when it is evaluated,
so both executors evaluate the draws of a scalar first, and the rest of the scalar reads them like columns.

Not here: copies of calls with effects and of sub-queries in the row executor (`execute.operators.expressions`); draws in the arguments of
aggregates and in sort keys (`plan.engine_rewrites.draws`).
"""

from sqlglot import exp

from dsdb.sql.bind.bound import CellValue, EngineText, Render, call_of, column, engine_text, has_value, is_typed, type_of
from dsdb.sql.bind.facts import ORIGIN
from dsdb.sql.bind.large_values import large_values_in_text
from dsdb.sql.bind.relational import Quantified, SubQuery
from dsdb.sql.bind.rewriting import is_draw, is_volatile, rewritten
from dsdb.sql.functions import OVERLOADS, FunctionKind
from dsdb.sql.parse.trees import walk


def with_draws_as_columns(node: exp.Expr) -> tuple[exp.Expr, dict[str, exp.Expr]]:
    """Replace the draws of which a scalar has several copies by columns.  Return the scalar, and the draw for each column."""
    if has_value(node) or isinstance(node, exp.Column | exp.Parameter):
        return node, {}
    origins = [ORIGIN.of(part) for part in walk(node) if is_draw(part)]
    if len(set(origins)) == len(origins):
        return node, {}
    names = {origin: f"draw {number}" for number, origin in enumerate(origins)}
    draws: dict[str, exp.Expr] = {}

    def replace(part: exp.Expr) -> exp.Expr | None:
        if not is_draw(part):
            return None
        draws[name := names[ORIGIN.of(part)]] = part
        return column(name, type_of(part), nullable=True)

    return rewritten(node, replace), draws


def origin_of(node: exp.Expr) -> object | None:
    """Return a value that the copies of a volatile call or sub-query share; None if it is not volatile."""
    return next(((node.key, ORIGIN.of(part)) for part in walk(node) if call_of(part) is not None and is_volatile(part)), None)


def engine_with_draws(node: exp.Expr, render: Render) -> str | None:
    """Print a scalar as a lambda over its draws; None if it has no draw as an operand.

    A lambda cannot contain sub-queries, aggregates or windows, so these are passed in as well.
    """
    if _is_passed(node) or not any(map(_is_drawn, walk(node, prune=_is_passed))):
        return None
    fields: dict[object, tuple[str, str]] = {}

    def replace(part: exp.Expr) -> exp.Expr | None:
        if not is_typed(part) or has_value(part) or not _is_passed(part):
            return None
        text = render(part)
        name, _ = fields.setdefault((origin_of(part), text), (f"v{len(fields)}", text))
        return engine_text(f"drawn.{name}", type_of(part))

    body = rewritten(node, replace)
    with large_values_in_text():
        return f"list_transform([{{{', '.join([f'{name}: {text}' for name, text in fields.values()])}}}], lambda drawn: {render(body)})[1]"


def _is_drawn(node: exp.Expr) -> bool:
    return is_draw(node) or (isinstance(node, SubQuery | Quantified) and any(map(is_draw, walk(node))))


def _is_passed(node: exp.Expr) -> bool:
    """Tell whether a node is evaluated outside the lambda."""
    if (key := call_of(node)) is not None:
        return is_draw(node) or OVERLOADS[key].kind is not FunctionKind.SCALAR
    return isinstance(node, exp.Column | CellValue | EngineText | exp.Filter | exp.Window | SubQuery | Quantified)
