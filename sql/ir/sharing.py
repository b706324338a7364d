"""Makes the `Let` nodes that keep bound scalars small and shallow.

    copies    (x BETWEEN a AND b) BETWEEN c AND d     ─▶   let v = (x >= a AND x <= b) in v >= c AND v <= d
    chains    a1 || … || a1000                        ─▶   let v = (let v = (…) in v || a937 || … || a968) in v || a969 || … || a1000

Invariants:
- An operand without copies inside it is still copied.  So the planner finds the usual comparisons, which an index may serve.
- Equal expressions get equal nodes.
"""

from collections import Counter
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from dsdb.sql.functions.registry import FunctionKind
from dsdb.sql.ir.properties import is_draw
from dsdb.sql.ir.relational import Quantified, SubQuery, own_nodes
from dsdb.sql.ir.rewriting import nodes_in, rewritten
from dsdb.sql.ir.scalars import Call, Cast, ColumnRef, Let, LetValue, Scalar, let_name

COPIED_NODES_MAX = 20
"""Largest operand that is copied although it has copies inside it."""
SUBSTITUTED_NODES_MAX = 200
"""Nodes that a rewrite may add by copying outputs.  Through a chain of sub-queries the copies would multiply."""


def without_nested_copies(node: Scalar, operands: Sequence[Scalar]) -> Scalar:
    """Return a scalar that evaluates some of its operands first, if it has several copies of them and they have copies too."""
    candidates = {_identity(each): each for each in map(_uncast, operands)}
    found, parts = list[int](), [node]
    for part in parts:
        if (identity := _identity(part)) in candidates:
            found.append(identity)
        else:
            parts += part.operands
    repeated = [candidates[identity] for identity, count in Counter(found).items() if count > 1 and _has_copies(candidates[identity])]
    return with_let(node, repeated) if repeated else node


def with_let(node: Scalar, values: Sequence[Scalar]) -> Scalar:
    """Return a scalar that evaluates some of its parts first, and once."""
    values = list(map(_uncast, values))
    names = {_identity(value): let_name(at) for at, value in enumerate(values)}

    def named(part: Scalar) -> Scalar | None:
        if (name := names.get(_identity(part))) is not None:
            return LetValue(name, type=part.type, is_nullable=part.is_nullable)
        if isinstance(part, Let):
            return part.with_operands([*[rewritten(value, named) for value in part.values], part.body])
        return part if is_evaluated_apart(part) else None

    body = rewritten(node, named)
    if body is node:
        return node
    let = Let(operands=(*values, body), type=node.type, is_nullable=node.is_nullable, position=node.position)
    return replace(let, declared=node.declared, meant_type=node.meant_type, named_oid=node.named_oid)


def is_evaluated_apart(node: Scalar) -> bool:
    """Tell whether a plan may take a node out of its scalar.  It then cannot see the values of a `Let` around it."""
    if isinstance(node, Call):
        return is_draw(node) or node.overload.kind is not FunctionKind.SCALAR
    return isinstance(node, SubQuery | Quantified)


def free_let_values(node: Scalar) -> list[LetValue]:
    """Return the values that a scalar takes from a `Let` around it."""
    parts = [node]
    for part in parts:
        parts += part.values if isinstance(part, Let) else part.operands
    return [part for part in parts if isinstance(part, LetValue)]


def stays_small(scalars: Sequence[Scalar], values: Mapping[str, Scalar]) -> bool:
    """Tell whether some scalars get few copies of nodes if values replace their columns."""
    uses = Counter([node.name for node in own_nodes(*scalars) if isinstance(node, ColumnRef) and node.name in values])
    return sum([(count - 1) * (len(own_nodes(values[name])) - 1) for name, count in uses.items() if count > 1]) <= SUBSTITUTED_NODES_MAX


def _identity(node: Scalar) -> int:
    """Return a number that the copies of a node share, also those with another position or other notes."""
    return id(node.query if isinstance(node, SubQuery) else node.operands or node)


def _uncast(node: Scalar) -> Scalar:
    """Remove casts, because a comparison may replace them by others."""
    while isinstance(node, Cast):
        [node] = node.operands
    return node


def _has_copies(node: Scalar) -> bool:
    nodes = nodes_in(node)
    inner = [_identity(each) for each in nodes if each.operands]
    return len(nodes) > COPIED_NODES_MAX and (len(set(inner)) < len(inner) or Let in map(type, nodes))
