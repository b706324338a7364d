"""Computes the parts of a sum of plain DECIMALs in sub-queries below it.

    SELECT sum(price * 3) FROM t   ─▶   SELECT … sum(summand_2), max(summand_4) … FROM (SELECT *, … AS summand_4 FROM (… FROM t))

Such a sum is six aggregates (`decimals.engine_sum`).  If each repeats the argument, the engine plans for 30 to 100 ms.

Invariants:
- The changed SELECT serves only to be printed: its sums are SQL already.
"""

from dataclasses import replace

from dsdb.sql.duckdb.printer import is_plain_sum, render_plain_sum
from dsdb.sql.ir.properties import is_group_aggregate
from dsdb.sql.ir.relational import Derived, Output, Relational, Select, SubQuery, own_nodes
from dsdb.sql.ir.rewriting import rewritten
from dsdb.sql.ir.scalars import Scalar, as_aggregate, engine_text
from dsdb.sql.types.sql_type import UNKNOWN


def with_shared_summands(select: Relational) -> Relational:
    """Rewrite a node if it is a SELECT with such sums.  It must have no parameters."""
    if not isinstance(select, Select) or not any(map(_is_shared, own_nodes(*select.results))):
        return select
    names: dict[str, str] = {}
    levels: list[list[Output]] = []

    def share(text: str, level: int) -> str:
        if text.isidentifier():
            return text
        if text not in names:
            names[text] = f"summand_{len(names) + 1}"
            levels.extend([] for _ in range(len(levels), level + 1))
            levels[level].append(Output(names[text], engine_text(text, UNKNOWN)))
        return names[text]

    def printed(node: Scalar) -> Scalar | None:
        if _is_shared(node):
            return engine_text(render_plain_sum(as_aggregate(node), share), node.type)
        return node if isinstance(node, SubQuery) else None

    changed = select.with_results(lambda value: rewritten(value, printed))
    for number, outputs in enumerate(filter(None, levels)):
        changed = changed.reading(Derived(replace(changed.only_rows(outputs), is_star=True), f"summands_{number}"))
    return changed


def _is_shared(node: Scalar) -> bool:
    return is_group_aggregate(node) and is_plain_sum(node)
