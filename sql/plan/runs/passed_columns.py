"""Finds the columns that a query passes on to its result, and lets it pass on numbers in their place.

    SELECT c2 AS c7, length(c2) AS c8 FROM t1 ORDER BY c1      ─▶   SELECT c2_number AS c7, length(c2) AS c8 FROM t1 ORDER BY c1

A value takes new names in sub-queries, WITH and set operations.  All names of the same values form a `PassedColumn`.

Expressions over such columns can be computed before the query (`with_early_values`).  Their results are then columns of its inputs too.

Invariants:
- All values of a passed column come from the query's inputs, and no expression reads one under a later name.
- The changed plan serves only to print the query of one run.

Not here: the numbers, and why DuckDB needs them (`dsdb.sql.execute.duckdb_queries.numbered_values`).
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Set
from dataclasses import replace
from typing import NamedTuple

import msgspec

from dsdb.sql.functions.sort_keys import duckdb_sort_key
from dsdb.sql.ir.properties import has_set_calls, has_volatile, is_null_with
from dsdb.sql.ir.relational import (
    Block,
    ChangeInput,
    CommonTable,
    Compound,
    CteReference,
    Derived,
    Expansion,
    GroupElement,
    Output,
    Query,
    Relational,
    Select,
    SetOperator,
    SubQueryKind,
    TableInput,
    own_nodes,
)
from dsdb.sql.ir.rewriting import column_names, relations_in, transformed, with_names, with_scalars_rewritten
from dsdb.sql.ir.scalars import (
    AggregateCall,
    Call,
    Case,
    Cast,
    Coalesce,
    ColumnRef,
    Comparison,
    Constant,
    IsNull,
    Parameter,
    Scalar,
    SortKey,
    column,
)
from dsdb.sql.plan.duckdb_plans.select import SelectPlan
from dsdb.storage.datum import Kind

_EARLY_NODES = frozenset({Call, Case, Cast, Coalesce, ColumnRef, Comparison, Constant, IsNull, Parameter})
_EARLY_KINDS = (Kind.BOOL, Kind.INT, Kind.FLOAT, Kind.TEXT, Kind.BYTES)
"""Values that come back from Arrow unchanged."""


class PassedColumn(NamedTuple):
    """sources: the columns of inputs that have its values; places: its positions in the result.

    is_compared: the query sorts by the bytes of its values, or looks for equal ones.  is_read: an expression needs its values.
    """

    sources: list[str]
    places: list[int]
    is_compared: bool
    is_read: bool


def number_name(source: str) -> str:
    """Name the column with the numbers for the values of an input's column."""
    return f"{source}_number"


def passed_columns(query: Query, wanted: Iterable[str]) -> list[PassedColumn]:
    """Return the passed columns that have one of some sources."""
    uses, found, seen = _Uses(query), [], set[str]()
    for source in () if uses.counts_columns else wanted:
        if source in seen or source not in uses.linked:
            continue
        names = uses.names_of(source)
        seen |= names
        sources, read = names & uses.sources, names & uses.read
        if names.isdisjoint(uses.fixed) and read <= sources - uses.hidden:
            places = [at for at, name in enumerate(query.columns) if name in names]
            found.append(PassedColumn(sorted(sources), places, not names.isdisjoint(uses.compared), bool(read)))
    return found


def with_numbers(plan: SelectPlan, sources: Collection[str]) -> SelectPlan:
    """Return a plan that passes on numbers for all sources of some passed columns."""
    names = {source: number_name(source) for source in sources}

    def renamed(node: Relational) -> Relational:
        if not isinstance(node, Select):
            return node
        outputs = [Output(names.get(name, name), with_names(value, names) if _passed(value) else value) for name, value in node.outputs]
        group = [with_names(key, names) if isinstance(key, ColumnRef) else key for key in node.group]
        order = [key.of(with_names(key.value, names)) if _is_plain(key) else key for key in node.order]
        return replace(node, outputs=tuple(outputs), group=tuple(group), order=tuple(order))

    return _with_columns(plan, renamed, {new: source for source, new in names.items()})


def with_early_values(plan: SelectPlan, long: Set[str], owners: Mapping[str, str]) -> tuple[SelectPlan, list[Output]]:
    """Return a plan that takes the expressions over some columns from its inputs, and these expressions.  They may fail for unused rows.

    owners: the input of each column.
    """
    assert plan.gateway is not None, "a streaming plan keeps no rows in the engine"
    uses, found = _Uses(plan.gateway), dict[int, Output]()
    adds_nulls = any(join.side.value for node in relations_in(plan.gateway) if isinstance(node, Block) for join in node.joins)
    in_reach = set() if uses.counts_columns else (uses.sources & owners.keys()) - uses.hidden - uses.fixed

    def early(node: Scalar) -> Scalar | None:
        names = column_names([node])
        if not node.operands or long.isdisjoint(names) or not names <= in_reach or len({owners[name] for name in names}) > 1:
            return None
        if node.type.kind not in _EARLY_KINDS or not _EARLY_NODES.issuperset(map(type, own_nodes(node))):
            return None
        if has_volatile(node) or has_set_calls([node]) or (adds_nulls and not is_null_with(node, lambda part: type(part) is ColumnRef)):
            return None
        return column(found.setdefault(id(node), Output(f"early_{len(found)}", node)).name, node.type, nullable=True)

    changed = msgspec.structs.replace(plan, gateway=with_scalars_rewritten(plan.gateway, early))
    return _with_columns(changed, lambda node: node, {name: min(column_names([value])) for name, value in found.values()}), [
        *found.values()
    ]


def _with_columns(plan: SelectPlan, change: ChangeInput, added: Mapping[str, str]) -> SelectPlan:
    """Return a plan with changed nodes, whose inputs have further columns.  added: for each of these, another column of its input."""

    def extended(names: tuple[str, ...]) -> tuple[str, ...]:
        return (*names, *[new for new, beside in added.items() if beside in names])

    def changed(node: Relational) -> Relational:
        return replace(node, columns=extended(node.columns)) if isinstance(node, TableInput) else change(node)

    assert plan.gateway is not None, "a streaming plan keeps no rows in the engine"
    leaves = [msgspec.structs.replace(leaf, shipped=extended(leaf.shipped), texts={}) for leaf in plan.leaves]
    return msgspec.structs.replace(plan, gateway=transformed(plan.gateway, changed), leaves=tuple(leaves), texts={})


def _passed(value: Scalar) -> str | None:
    """Return the column whose values an output gives unchanged."""
    if isinstance(value, AggregateCall) and value.name == "any_value" and len(value.operands) == 1:
        value = value.operands[0]
    return value.name if isinstance(value, ColumnRef) else None


def _is_plain(key: SortKey) -> bool:
    return isinstance(key.value, ColumnRef) and duckdb_sort_key(key.value.name, key.value.type) == key.value.name


def _columns(elements: Iterable[GroupElement]) -> list[str]:
    return [each.name for each in elements if isinstance(each, ColumnRef)]


class _Uses:
    """What a query does with each column."""

    def __init__(self, query: Query) -> None:
        self.linked = defaultdict[str, set[str]](set)
        """The names that a column's values have just before and after it."""
        self.sources, self.read, self.compared = set[str](), set[str](), set[str]()
        self.fixed = set[str]()
        """Columns that must have their values: computed ones, and those of sub-queries in scalars."""
        self.hidden = set[str]()
        """Columns whose values are out of reach once their numbers take their place: keys of groups, and outputs."""
        self.counts_columns = _is_star(query)
        """Whether a further column of an input would change the meaning of a star."""
        nodes = dict.fromkeys(relations_in(query))
        self._tables = [node for node in nodes if isinstance(node, CommonTable)]
        for node in nodes:
            self._note(node)
        # No node lists the results of `hoisted_calls`.
        self.fixed |= set(self.linked).difference(*[node.columns for node in nodes])
        self.fixed.update(
            [name for node in nodes if isinstance(node, CommonTable | CteReference) for name in node.columns if name in self.sources]
        )

    def names_of(self, name: str) -> set[str]:
        """Return all names of a column's values."""
        found, pending = {name}, [name]
        for each in pending:
            pending += self.linked[each] - found
            found |= self.linked[each]
        return found

    def _link(self, names: Iterable[str], others: Iterable[str]) -> None:
        for name, other in zip(names, others):
            self.linked[name].add(other)
            self.linked[other].add(name)

    def _note(self, node: Relational) -> None:
        self.counts_columns |= not isinstance(node, Derived) and any(map(_is_star, node.children))
        self.fixed.update(*[each.query.columns for each in node.sub_queries if each.kind is not SubQueryKind.EXISTS])
        match node:
            case Select():
                self._note_select(node)
            case TableInput():
                self.sources.update(node.columns)
            case Compound():
                self._link(node.left.columns, node.right.columns)
                self.compared.update(node.columns if node.is_distinct or node.operator is not SetOperator.UNION else ())
            case CommonTable():
                self._link(node.columns, node.query.columns)
            case CteReference():
                for table in self._tables:
                    self._link(node.columns, table.columns if table.name == node.target else ())
            case Derived():
                pass
            case _:
                self.fixed.update(dict(node.outputs) if isinstance(node, Expansion) else node.columns)
                self.read.update(_columns(node.scalar_nodes))

    def _note_select(self, select: Select) -> None:
        passed = {name: source for name, value in select.outputs if (source := _passed(value))}
        computed = tuple([output for output in select.outputs if output.name not in passed])
        self._link(passed, passed.values())
        self.fixed.update(dict(computed))
        self.hidden.update(passed, _columns(select.group))
        self.compared.update(_columns([*select.group, *[key.value for key in select.order if _is_plain(key)]]))
        if select.is_distinct and not select.distinct_on:
            self.compared.update(passed)
            self.counts_columns |= select.is_star
        sets = tuple([each for each in select.group if not isinstance(each, ColumnRef)])
        self.fixed.update(_columns(Select(group=sets).scalar_nodes))
        rest = replace(select, outputs=computed, group=(), order=tuple([key for key in select.order if not _is_plain(key)]))
        self.read.update(_columns(own_nodes(*rest.scalars())))


def _is_star(node: Relational) -> bool:
    return isinstance(node, Select) and node.is_star
