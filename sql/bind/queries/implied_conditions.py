"""Derives simpler conditions from an OR, which can be pushed down to single tables or used as join conditions.  The OR stays.

(a.k = b.k AND b.x = 1 AND a.y < 5) OR (a.k = b.k AND b.x = 2)   ─▶   a.k = b.k,  b.x = 1 OR b.x = 2
"""

from collections.abc import Iterator, Sequence

from sqlglot import exp

from dsdb.sql.bind.bound import balanced, conjunction, conjuncts_of
from dsdb.sql.bind.queries.group_by import is_same
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.relational import SubQuery
from dsdb.sql.bind.rewriting import is_volatile
from dsdb.sql.parse.trees import copy_of, find, find_all, walk

BRANCHES_MAX = 64
"""Longest OR, in branches, from which conditions are derived."""


def derive_conditions(condition: exp.Expr, sources: Sequence[BaseSource]) -> Iterator[exp.Expr]:
    """Yield conditions that follow from a bound condition.  sources: the tables to which conditions can be pushed down."""
    branches = _branches(condition)
    if not 2 <= len(branches) <= BRANCHES_MAX:
        return
    parts = [conjuncts_of(branch) for branch in branches]
    plain = filter(_is_plain, parts[0])
    common = [part for part in plain if all(any(is_same(part, other, may_miss=True) for other in rest) for rest in parts[1:])]
    yield from (copy_of(part) for part in common)
    for source in sources:
        own = [[part for part in branch if _is_plain(part) and _is_of(part, source)] for branch in parts]
        # An OR of one table alone would only be repeated.
        is_simpler = sum(map(len, own)) < sum(map(len, parts))
        if is_simpler and all(own) and not all(any(part is known for known in common) for part in own[0]):
            sides = [conjunction([copy_of(part) for part in branch]) for branch in own]
            yield balanced(exp.Or, [side for side in sides if side is not None])


def _branches(condition: exp.Expr) -> list[exp.Expr]:
    found, waiting = [], [condition]
    while waiting:
        node = waiting.pop()
        if isinstance(node, exp.Or):
            waiting += (node.expression, node.this)
        else:
            found.append(node)
    return found


def _is_plain(part: exp.Expr) -> bool:
    return not any(isinstance(node, SubQuery) or is_volatile(node) for node in walk(part)) and find(part, exp.Column) is not None


def _is_of(part: exp.Expr, source: BaseSource) -> bool:
    return all(node.name in source.positions for node in find_all(part, exp.Column))
