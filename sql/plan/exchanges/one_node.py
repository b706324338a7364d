"""Plans `early_groups` for a query that runs on one node, where they save hashing and comparing texts for each row."""

from collections.abc import Mapping, Sequence

import msgspec

from dsdb.sql.ir.relational import Relational, Select, TableInput
from dsdb.sql.ir.rewriting import find_relations, free_columns, transformed, with_parameters
from dsdb.sql.ir.scalars import ColumnRef
from dsdb.sql.plan.duckdb_plans.select import SelectPlan
from dsdb.sql.plan.estimates.estimate import LeafEstimate
from dsdb.sql.plan.exchanges.builder import StageBuilder, Thresholds
from dsdb.sql.plan.exchanges.distribution import DIVIDED, Rows
from dsdb.sql.plan.exchanges.early_groups import with_early_groups
from dsdb.sql.plan.exchanges.sizes import Sizes
from dsdb.storage.datum import Datum

TEXT_KEYS_MIN = 3
"""DuckDB hashes fewer texts about as fast as it groups twice."""
LEAST = Thresholds()
"""Fewer groups fit into the processor's cache, and gain nothing."""


def groups_joins_by_texts(plan: SelectPlan) -> bool:
    """Tell, without any estimate, whether a plan may gain."""
    return plan.gateway is not None and any(map(_may_gain, find_relations(plan.gateway, Select)))


def _may_gain(select: Select) -> bool:
    texts = [key for key in select.group or () if isinstance(key, ColumnRef) and key.type.is_text]
    return bool(select.joins) and len(texts) >= TEXT_KEYS_MIN and not free_columns(select)


def with_local_early_groups(
    plan: SelectPlan, parameters: Sequence[Datum], known: Mapping[str, LeafEstimate], memory_bytes: int
) -> SelectPlan:
    """Return a plan for these parameters alone, or the plan itself.  plan: its leaves only scan and filter; known: by leaf."""
    assert plan.gateway is not None, "a streaming plan has no groups"
    sizes, tables = Sizes(plan, plan.gateway, known, 1, memory_bytes), {leaf.input_name: leaf.shipped for leaf in plan.leaves}
    leaves = {name: Rows(TableInput(name, tables[name]), tables[name], DIVIDED, rows) for name, rows in sizes.leaf_rows.items()}
    builder, grouped = StageBuilder(leaves, plan.leaves, frozenset(), sizes, LEAST, parameters), list[Select]()

    def changed(node: Relational) -> Relational:
        if not isinstance(node, Select) or not _may_gain(node) or not all(map(builder.leaf_of, node.items)):
            return node
        select = node.with_items([leaves[name].item for name in map(builder.leaf_of, node.items) if name])
        if (found := with_early_groups(select, builder)) is select:
            return node
        grouped.append(found)
        return found

    gateway = transformed(with_parameters(plan.gateway, parameters), changed)
    return msgspec.structs.replace(plan, gateway=gateway, texts={}, memos={}) if grouped else plan
