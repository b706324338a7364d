"""Plans a write over the plan of its source, and chooses how it locks the rows that it finds."""

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.writes.bound_write import Write, write_of
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.code.triggers import AFTER
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.ir.properties import with_reducing_nodes
from dsdb.sql.ir.relational import Compound, Derived, Expansion, Modify, Relational, Select, TableInput, ValuesList
from dsdb.sql.ir.rewriting import Tree, find_relations, nodes_in, relations_in
from dsdb.sql.ir.scalars import Call
from dsdb.sql.plan.access.index_paths import follow_now
from dsdb.sql.plan.access.spans import KeyAccess, key_access
from dsdb.sql.plan.operators import Adaptive, Locking, Mutate, Operator, Snapshot
from dsdb.sql.plan.tree.effects import locking_scan
from dsdb.sql.plan.tree.scalars import is_immediate, plan_scalar, with_scalars
from dsdb.sql.plan.tree.scope import Scope, rows_id_of
from dsdb.sql.ports.transactions import LockStrength, RowWait
from dsdb.sql.python.vector_functions import VECTOR_LANGUAGE
from dsdb.sql.types.sql_type import BOOL

with deferrable_imports():
    from dsdb.sql.bind.writes.conflicts import no_arbiter_error


def plan_write(node: Modify, source: Operator, scope: Scope) -> Operator:
    """Plan a write.  Raises DuckdbOnlyError, InvalidColumnReferenceError."""
    write, locking = _with_arbiters(write_of(node), scope), Locking.NONE
    if write.command != INSERT and not write.table.is_view:
        # A sub-query in DuckDB's place may cost much.  Any other plan of whole keys is best run by rows.
        by_rows = source.by_rows if isinstance(source, Adaptive) and not any(map(_has_inner_query, relations_in(node.source))) else source
        strength = LockStrength.UPDATE if write.deletes else LockStrength.NO_KEY_UPDATE
        keyed = None if write.may_repeat_rows else locking_scan(by_rows, RowWait.WAIT, strength, is_for_write=True)
        if keyed is None:
            locking = Locking.AFTER_EFFECTS if scope.has_effects(node.source) else Locking.BEFORE_RECORDING
        source = keyed or source
    known = {*node.columns, *source.columns, *(write.conflict.excluded if write.conflict else ())}
    scalars = tuple([plan_scalar(scalar, known, scope) for scalar in node.values])
    is_streamed = (write.command == INSERT and write.orders_source) or _source_sees_writes(node, scope)
    return Mutate(
        columns=node.columns,
        estimate=with_scalars(source.estimate, scalars),
        source=source,
        source_types=tuple([scope.planning.types.get(name, BOOL) for name in source.columns]),
        write=write,
        scalars=scalars,
        locking=locking,
        has_siblings=scope.planning.write_count > 1,
        shares_table=scope.planning.written_tables.count(rows_id_of(write.table)) > 1,
        calls_volatile=write.is_ordered or is_streamed or bool(_volatile_routines(node)),
        is_listed=isinstance(node.source, ValuesList),
        is_streamed=is_streamed,
        tables=(*scope.planning.sources.values(),) if scope.planning.only_numbers and scope.planning.write_count == 1 else (),
    )


def _with_arbiters(write: Write, scope: Scope) -> Write:
    """Add the partial indexes that ON CONFLICT names with the values of this run."""
    if (conflict := write.conflict) is None or not conflict.unproved:
        return write
    assumptions = scope.planning.assumptions.required()
    proved = [index for index, predicate in conflict.unproved if follow_now(predicate, conflict.given, assumptions)]
    if not conflict.arbiters and not proved:
        raise no_arbiter_error()
    return msgspec.structs.replace(write, conflict=conflict._replace(arbiters=(*conflict.arbiters, *proved), unproved=()))


def _is_plain(query: WholeQuery) -> bool:
    """Tell whether a statement is one write to a table, whose scalars need no plan."""
    tree, node = query.tree, query.modify
    if node is None or not isinstance(tree, Select) or tree.ctes or query.computed or node.write.table.is_view:
        return False
    return all(map(is_immediate, [*node.values, *tree.values]))


def access_by_keys(query: WholeQuery) -> KeyAccess | None:
    """Return the access of a statement that only updates or deletes the rows at whole primary keys; None for other statements."""
    if query.modify is None or len(query.sources) != 1 or write_of(query.modify).command not in (UPDATE, DELETE):
        return None
    source, [table] = query.modify.source, query.sources
    is_scan = isinstance(source, Select) and isinstance(source.first, TableInput) and not (source.where or source.joins)
    if not (is_scan and source.columns == tuple(table.positions) and table.tree is None and _is_plain(query)):
        return None
    conditions = table.conditions()
    access = key_access(table.table, conditions, table.positions) if all(map(is_immediate, conditions)) else None
    return access if access is not None and access.is_point else None


def _has_inner_query(node: Relational) -> bool:
    return isinstance(node, Derived | Expansion | Compound) or bool(node.sub_queries)


def _volatile_routines(tree: Tree) -> list[RoutineDescriptor]:
    calls = [node.routine for node in with_reducing_nodes(nodes_in(tree)) if isinstance(node, Call) and node.routine is not None]
    return [called.routine for called in calls if called.routine.volatility == "v"]


def _source_sees_writes(node: Modify, scope: Scope) -> bool:
    """Tell whether the source of a write, or a policy of its tables, calls a volatile function that may read the earlier rows."""
    routines = _volatile_routines(node.source)
    for table in find_relations(node.source, TableInput):
        policy = scope.planning.sources[table.name].policy
        routines += [] if policy is None else _volatile_routines(policy)
    return any(routine.language != VECTOR_LANGUAGE for routine in routines)


def with_snapshot(root: Operator, query: WholeQuery) -> Operator:
    """Put the plan of a statement under a `Snapshot` if it may read a table after it has written to it.

    A user's function may read any table, and a volatile one may write to any.
    """
    ids = {source.input_name: rows_id_of(source.table) for source in query.sources}

    def reads(tree: Relational, table_id: int) -> int:
        return sum(ids.get(table.name) == table_id for table in find_relations(tree, TableInput))

    def all_reads(tree: Relational) -> int:
        return len(find_relations(tree, TableInput))

    def is_safe(node: Modify) -> bool:
        write = write_of(node)
        early = [each.descriptor for each in write.triggers.triggers if each.descriptor.timing != AFTER] if write.triggers else []
        if write.orders_source and all_reads(query.tree):
            return False
        if early or write.table_rules:
            # They may write to any table: those for the statement before the source is read, the others after it.
            return all_reads(query.tree) == (all_reads(node.source) if all(each.is_row for each in early) else 0)
        # The source is read before the first row is written.  So is all that the steps of a single row read.
        is_single = isinstance(node.source, ValuesList) and len(node.source.rows) == 1 and node.source.table is None
        before, table_id = node if is_single else node.source, rows_id_of(write.table)
        return reads(query.tree, table_id) == reads(before, table_id)

    if not _routines_mix_reads_and_writes(query) and all(map(is_safe, find_relations(query.tree, Modify))):
        return root
    return Snapshot(columns=root.columns, estimate=root.estimate, source=root)


def _routines_mix_reads_and_writes(query: WholeQuery) -> bool:
    """Tell whether a stable or immutable function may read what a statement writes, or a volatile one may write what it reads."""
    effects = query.effects
    if not effects.routines:
        return False
    volatilities = {call.routine.volatility for call in effects.routines if call.routine.language != VECTOR_LANGUAGE}
    has_reads = "s" in volatilities or "i" in volatilities
    return (has_reads and bool(effects.writes)) or ("v" in volatilities and (has_reads or bool(effects.reads)))
