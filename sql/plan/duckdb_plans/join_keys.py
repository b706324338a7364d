"""Join keys: equalities between columns of two tables, by which the rows of one restrict what must be read of the other.

    … FROM part, lineitem WHERE p_partkey = l_partkey AND p_brand = 'Brand#23'

        leaf part       gives some hundred keys          ─▶ leaf lineitem    … AND l_partkey IN (these keys)

A correlated sub-query is restricted by the query around it in the same way, and a query by the sub-query of its IN.

Invariants:
- A row is left out only if the condition is false or NULL for it with every row of the other table.  So only conjuncts of WHERE count,
  those of ON of inner joins in blocks without RIGHT and FULL JOIN, and those of a LEFT JOIN for the table that it may extend with NULL.
- The target is a table of the same block as the condition.

Not here: the keys that pass into other blocks (`inner_keys`).
"""

from collections.abc import Iterator, Mapping

from dsdb.sql.ir.relational import Block, Derived, Expansion, JoinSide, Quantified, Query, Select, SubQuery, TableInput
from dsdb.sql.ir.rewriting import relations_in
from dsdb.sql.ir.scalars import ColumnRef, Comparator, Scalar, comparator_of, conjuncts_of
from dsdb.sql.ports.stages import KeyEdge
from dsdb.sql.types.sql_type import SqlType, TypeName

_KEY_TYPES = (TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT, TypeName.OID, TypeName.TEXT, TypeName.NAME, TypeName.DATE)


def key_edges(tree: Query, owners: Mapping[str, str]) -> tuple[KeyEdge, ...]:
    """Find the equalities of a bound query, in each direction in which they restrict a table.  owners: the table of each column."""
    edges: list[KeyEdge] = []
    for block in [node for node in relations_in(tree) if owners and isinstance(node, Block)]:
        direct = set(_tables(block))
        for conjunct in conditions_of(block):
            edges += _edges(conjunct, owners, direct)
        for extended, conjunct in _outer_conditions(block):
            edges += _edges(conjunct, owners, {extended})
    return tuple(dict.fromkeys(edges))


def _tables(block: Block) -> Iterator[str]:
    """Yield the input names of the tables that a block joins, also within joins in parentheses and expansions."""
    for item in block.items:
        inner = item.query if isinstance(item, Derived) else item
        if isinstance(inner, TableInput):
            yield inner.name
        elif isinstance(inner, Expansion) or (isinstance(inner, Select) and inner.is_star and inner.is_plain and not inner.where):
            yield from _tables(inner)


def conditions_of(block: Block) -> Iterator[Scalar]:
    """Yield the conjuncts that are true for each row of a block."""
    if isinstance(block, Select):
        yield from conjuncts_of(block.where)
    if not any(join.side.extends_left for join in block.joins):
        yield from (conjunct for join in block.joins if join.side is JoinSide.INNER for conjunct in conjuncts_of(join.on))


def _outer_conditions(block: Block) -> Iterator[tuple[str, Scalar]]:
    """Yield the conjuncts of each LEFT JOIN with the name of the table that it may extend with NULL."""
    for item, side, on in block.joins:
        if side is JoinSide.LEFT and isinstance(item, TableInput):
            yield from ((item.name, conjunct) for conjunct in conjuncts_of(on))


def _edges(conjunct: Scalar, owners: Mapping[str, str], direct: set[str]) -> Iterator[KeyEdge]:
    is_among = isinstance(conjunct, Quantified) and conjunct.is_in
    if not is_among and comparator_of(conjunct) is not Comparator.EQ:
        return
    left, other = conjunct.operands
    right = _only_column(other.query) if is_among and isinstance(other, SubQuery) else other
    if not (isinstance(left, ColumnRef) and isinstance(right, ColumnRef)):
        return
    if not are_keys(left.type, right.type):
        return
    for source, target in ((right, left),) if is_among else ((left, right), (right, left)):
        from_, to = owners.get(source.name), owners.get(target.name)
        if from_ is not None and to is not None and from_ != to and to in direct:
            yield KeyEdge(source=from_, source_column=source.name, target=to, target_column=target.name)


def _only_column(query: Query) -> Scalar | None:
    """Return the table's column that a query with one output selects: whatever else it does, its values are among the column's."""
    return query.outputs[0].value if isinstance(query, Select) and len(query.outputs) == 1 else None


def are_keys(left: SqlType, right: SqlType) -> bool:
    """Tell whether the values of one type can restrict those of the other."""
    return _is_key(left) and _is_key(right) and (left.name is right.name or (left.is_integer and right.is_integer))


def _is_key(type_: SqlType) -> bool:
    return type_.name in _KEY_TYPES and type_.has_plain_equality
