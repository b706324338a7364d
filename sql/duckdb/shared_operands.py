"""Keeps templates from copying long operands, so that the SQL of nested calls, and DuckDB's work, grow linearly.

    reverse(long)   ─▶   invoke(lambda shared_0: CASE WHEN strlen(shared_0) = length(shared_0) THEN reverse(shared_0) … END, long)

A template may therefore use an operand as often as it likes.  DuckDB makes copies too: it expands macros, and it binds the body of a
lambda more than once.

Invariants:
- The body of a lambda around a template has only constants and its own parameters.  DuckDB would refuse a sub-query there.

Not here: the copies that the binder makes (`dsdb.sql.ir.sharing`).
"""

from collections.abc import Callable, Sequence

from dsdb.sql.ir.evaluate import is_fixed
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.scalars import Call, Comparison, Let, Scalar, constant
from dsdb.sql.ir.sharing import is_evaluated_apart, with_let
from dsdb.sql.types.duckdb_operands import Operand, invoked, typed
from dsdb.sql.types.sql_type import BOOL

COPIED_CHARS_MAX = 120
"""Longest operand that may be copied.  DuckDB's optimiser does not look into lambdas, so short operands do without."""
INLINE_CHARS_MAX = 600
INLINE_LEVELS_MAX = 5
"""A longer or deeper operand is passed even if the template uses it once, because that may be in a macro or in a lambda's body."""
FUSED_CHARS_MAX = 3_000
"""Longest operand that stays in place where a template builds on the parts of an operand, as for paths in JSONB and plain DECIMALs."""
SEGMENT_LEVELS = 8
"""Levels of a deep scalar that share a lambda."""
SEARCHED_LEVELS_MAX = 48
"""Deepest scalar in which DuckDB may search for common subexpressions."""
UNCUT_CHARS_MAX = 1_000
"""A scalar with no more SQL is not cut into segments."""


def with_shared_operands(template: Callable[[Sequence[Operand]], str], nodes: Sequence[Scalar], operands: Sequence[Operand]) -> str:
    """Print an operation that needs all its operands, so that DuckDB evaluates the long ones once.  operands: the printed nodes."""
    text = template(operands)
    if len(text) <= COPIED_CHARS_MAX or not any(_is_copied(node, operand, text) for node, operand in zip(nodes, operands)):
        return text
    passed = {f"shared_{at}": operand for at, operand in enumerate(operands) if operand.value is None}
    names = [typed(f"shared_{at}", operand.type) if operand.value is None else operand for at, operand in enumerate(operands)]
    return invoked(template(names), passed)


def _is_copied(node: Scalar, operand: Operand, text: str) -> bool:
    """Tell whether an operand is long, and DuckDB may get several copies of it from the SQL of an operation."""
    if len(operand) <= COPIED_CHARS_MAX or operand.value is not None or text == operand:
        return False
    count = text.count(operand)
    if _has_parts(text) or (_has_parts(operand) and count <= 1):
        return len(operand) > FUSED_CHARS_MAX
    return count > 1 or len(operand) > INLINE_CHARS_MAX or _is_deeper(node, INLINE_LEVELS_MAX)


def _is_deeper(node: Scalar, levels: int) -> bool:
    return any(levels == 0 or _is_deeper(operand, levels - 1) for operand in node.operands)


def _has_parts(text: str) -> bool:
    return type(text) not in (str, Operand)


def in_segments(node: Scalar) -> Scalar:
    """Cut the long paths of a scalar into lambdas; return the scalar itself if it has none.

    DuckDB's search for common subexpressions takes cubic time in the depth, but does not enter the bodies of lambdas.
    """
    path, places = [node], list[int]()
    while (last := path[-1]).operands and not is_evaluated_apart(last):
        # A lambda evaluates its argument for all rows, so the path takes no operand that may be skipped.
        sizes = [len(own_nodes(each)) for each in (last.operands if isinstance(last, Call | Comparison) else last.operands[:1])]
        places.append(sizes.index(max(sizes)))
        path.append(last.operands[places[-1]])
    if len(path) <= 2 * SEGMENT_LEVELS:
        operands = list(node.operands if isinstance(node, Let) else map(in_segments, node.operands))
        return node if all(new is old for new, old in zip(operands, node.operands)) else node.with_operands(operands)
    result = start = in_segments(path.pop())
    for level, (part, at) in enumerate(zip(reversed(path), reversed(places)), start=1):
        result = part.with_operands([*part.operands[:at], result, *part.operands[at + 1 :]])
        # DuckDB must see the outermost operator, which may be the condition of a join.
        if level % SEGMENT_LEVELS == 0 and part is not node:
            # A fixed value stays in place, because the printer may have to evaluate the call around it.
            result = start = result if is_fixed(start) else with_let(result, [start])
    return result


def hidden_if_deep(node: Scalar) -> Scalar:
    """Put a deep scalar into the body of one lambda.  This serves the paths that `in_segments` cannot cut, as through a branch of CASE."""
    level = [node]
    for _ in range(SEARCHED_LEVELS_MAX):
        level = [each for part in level if not isinstance(part, Let) for each in part.operands]
    if not level or any(map(is_evaluated_apart, own_nodes(node))):
        return node
    if isinstance(node, Comparison):  # it may be the condition of a join
        return node.with_operands(list(map(hidden_if_deep, node.operands)))
    return Let(operands=(constant(True, BOOL), node), type=node.type, is_nullable=node.is_nullable)
