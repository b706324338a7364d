"""Join keys: equalities between columns of two tables, by which the rows of one restrict what must be read of the other.

    … FROM part, lineitem WHERE p_partkey = l_partkey AND p_brand = 'Brand#23'

        leaf part       gives some hundred keys          ─▶ leaf lineitem    … AND l_partkey IN (these keys)

A correlated sub-query is restricted by the query around it in the same way, and a query by the sub-query of its IN.

Invariants:
- A row is left out only if the condition is false or NULL for it with every row of the other table.  So only conjuncts of WHERE count,
  those of ON of inner joins in blocks without RIGHT and FULL JOIN, and those of a LEFT JOIN for the table that it may extend with NULL.
- The target is a table of the same block as the condition.
"""

from collections.abc import Iterator, Mapping, Sequence

import msgspec
from sqlglot import exp

from dsdb.sql.bind.bound import conjuncts_of, type_of
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.types.sql_type import SqlType, TypeName

_KEY_TYPES = (TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT, TypeName.OID, TypeName.TEXT, TypeName.NAME, TypeName.DATE)


_JOIN_PARTS = frozenset({"expressions", "from_", "joins", "kind"})
"""Parts of a SELECT that is only a join in parentheses."""


class KeyEdge(msgspec.Struct, frozen=True, kw_only=True):
    """The query needs only rows of the target whose column has a value of the source's column.

    Tables are given by input name, columns by engine name.  is_outer: the source's rows are kept also without such a row.
    """

    source: str
    source_column: str
    target: str
    target_column: str
    is_outer: bool = False


def key_edges(tree: exp.Query, sources: Sequence[BaseSource], *, through_queries: bool = False) -> tuple[KeyEdge, ...]:
    """Find the equalities of a bound query, in each direction in which they restrict a table.

    through_queries: a column of a source can restrict a table also as the output of a sub-query.
    """
    owners = {name: (source.input_name, name) for source in sources for name in source.positions}
    if through_queries and owners:
        owners |= _outputs(tree, owners)
    edges: list[KeyEdge] = []
    for block in tree.find_all(exp.Select):
        direct = {operand.name for operand in _operands(block) if isinstance(operand, exp.Table)}
        for conjunct in _conditions(block):
            edges += _edges(conjunct, owners, direct)
        for extended, conjunct in _outer_conditions(block):
            edges += [msgspec.structs.replace(edge, is_outer=True) for edge in _edges(conjunct, owners, {extended})]
    return tuple(dict.fromkeys(edges))


def _outputs(tree: exp.Query, owners: Mapping[str, tuple[str, str]]) -> dict[str, tuple[str, str]]:
    """Return the outputs of sub-queries that are columns, with the source and name of the column."""
    passed = {
        output.alias: output.this.name
        for block in tree.find_all(exp.Select)
        # The outputs of a set operation have the names of its first query, but also values of the others.
        if not isinstance(block.parent.parent if isinstance(block.parent, exp.Subquery) else block.parent, exp.SetOperation)
        for output in block.expressions
        if isinstance(output, exp.Alias) and isinstance(output.this, exp.Column)
    }
    found = {}
    for name, inner in passed.items():
        # An output may have the name of the column that it is.
        while inner not in owners and passed.get(inner, inner) != inner:
            inner = passed[inner]
        if inner in owners:
            found[name] = owners[inner]
    return found


def edges_to(driver: str, tree: exp.Query, sources: Sequence[BaseSource]) -> tuple[KeyEdge, ...]:
    """Return the equalities between the driver of a broadcast join and other tables, each with the driver as its target."""
    found: list[KeyEdge] = []
    for edge in key_edges(tree, sources):
        if edge.is_outer:
            continue
        turned = KeyEdge(source=edge.target, source_column=edge.target_column, target=edge.source, target_column=edge.source_column)
        found += [one for one in (edge, turned) if one.target == driver]
    return tuple(dict.fromkeys(found))


def _operands(block: exp.Select) -> Iterator[exp.Expr]:
    """Yield what the block joins, also within joins in parentheses."""
    from_ = block.args.get("from_")
    direct = [] if from_ is None else [from_.this]
    direct += [join.this for join in block.args.get("joins") or ()]
    for operand in direct:
        if isinstance(operand, exp.Subquery) and _is_only_join(operand.this):
            yield from _operands(operand.this)
        yield operand


def _is_only_join(query: exp.Expr) -> bool:
    if not isinstance(query, exp.Select) or any(value and name not in _JOIN_PARTS for name, value in query.args.items()):
        return False
    return any(isinstance(output, exp.Star) for output in query.expressions)


def _conditions(block: exp.Select) -> Iterator[exp.Expr]:
    where, joins = block.args.get("where"), block.args.get("joins") or []
    if where is not None:
        yield from conjuncts_of(where.this)
    if all(join.side in ("", "LEFT") for join in joins):
        for join in joins:
            if not join.side and join.args.get("on") is not None:
                yield from conjuncts_of(join.args["on"])


def _outer_conditions(block: exp.Select) -> Iterator[tuple[str, exp.Expr]]:
    """Yield the conjuncts of each LEFT JOIN with the name of the table that it may extend with NULL."""
    for join in block.args.get("joins") or ():
        if join.side == "LEFT" and isinstance(join.this, exp.Table) and join.args.get("on") is not None:
            yield from ((join.this.name, conjunct) for conjunct in conjuncts_of(join.args["on"]))


def _edges(conjunct: exp.Expr, owners: Mapping[str, tuple[str, str]], direct: set[str]) -> Iterator[KeyEdge]:
    left, right = conjunct.this, conjunct.args.get("expression")
    is_among = isinstance(conjunct, exp.In)
    if is_among:
        right = _only_column(conjunct.args.get("query"))
    if not ((is_among or isinstance(conjunct, exp.EQ)) and isinstance(left, exp.Column) and isinstance(right, exp.Column)):
        return
    types = type_of(left), type_of(right)
    if not all(map(_is_key, types)) or not (types[0].name is types[1].name or all(type_.is_integer for type_ in types)):
        return
    for source, target in ((right, left),) if is_among else ((left, right), (right, left)):
        from_, to = owners.get(source.name), owners.get(target.name)
        if from_ is not None and to is not None and from_[0] != to[0] and to[0] in direct and to[1] == target.name:
            yield KeyEdge(source=from_[0], source_column=from_[1], target=to[0], target_column=target.name)


def _only_column(query: exp.Expr | None) -> exp.Expr | None:
    """Return the table's column that a query with one output selects: whatever else it does, its values are among the column's."""
    query = query.this if isinstance(query, exp.Subquery) else query
    outputs = query.expressions if isinstance(query, exp.Select) else []
    return outputs[0].unalias() if len(outputs) == 1 else None


def _is_key(type_: SqlType) -> bool:
    return type_.name in _KEY_TYPES and type_.has_plain_equality
