"""Planted faults in online schema changes, which the simulation of whole nodes must find: `make mutants`.

Each mutant skips a version that neighbours need, or breaks a rule of `dsdb.sql.catalog`.  Skipping DELETE_ONLY is none: validation corrects
the entries that it would leave.
"""

from collections.abc import Callable
from typing import Any

import msgspec
import pytest
import trio

from dsdb.jobs.schema_changes import SchemaChanges
from dsdb.sql.catalog import draft
from dsdb.sql.catalog.descriptors import IndexState, TableDescriptor
from dsdb.sql.catalog.draft import CatalogDraft
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.ddl.tables.online import job_versions
from dsdb.sql.ddl.tables.online.table_work import TableWork
from dsdb.sql.session.context import catalog_moves
from dsdb.sql.table import table_rows, writer
from tests.sim.mutants.node_mutants import Mutant
from tests.sim.nodes.clients.schema_clients import STRICT_BLOCKS, STRICT_UNIQUE


async def _nothing(*_: Any, **options: Any) -> None:
    await trio.lowlevel.checkpoint()


def _skip_versions(patch: pytest.MonkeyPatch, is_skipped: Callable[[TableDescriptor, TableDescriptor], bool]) -> None:
    """Publish the version after each skipped one, after the work of both.  is_skipped: is given a version and the next one."""
    next_step = job_versions.next_step

    def longer(current: TableDescriptor, target: TableDescriptor) -> Any:
        step = next_step(current, target)
        while step is not None and not step.is_last and is_skipped(current, step.table):
            after = next_step(step.table, target)
            assert after is not None, "it is not the last one"
            table = msgspec.structs.replace(after.table, version=current.version + 1)
            step = msgspec.structs.replace(after, work=(*step.work, *after.work), table=table)
        return step

    patch.setattr(job_versions, "next_step", longer)
    # Otherwise a barrier would keep the two versions apart.
    patch.setattr(job_versions, "can_coexist", lambda old, new: True)


# ---- States ----


def write_only_is_skipped(patch: pytest.MonkeyPatch) -> None:
    """An index becomes readable while some statements add no entries to it."""
    _skip_versions(patch, lambda _, table: any(index.state is IndexState.WRITE_ONLY for index in table.indexes))


def enforced_is_skipped(patch: pytest.MonkeyPatch) -> None:
    """A unique index becomes readable while some statements do not refuse duplicates."""
    _skip_versions(patch, lambda _, table: any(index.state is IndexState.ENFORCED for index in table.indexes))


def layouts_are_used_before_all_nodes_know_them(patch: pytest.MonkeyPatch) -> None:
    """Statements write rows of a new layout while others cannot read it."""
    _skip_versions(patch, lambda current, table: len(table.layouts) > len(current.layouts) and table.columns == current.columns)


def columns_are_visible_before_all_statements_keep_them(patch: pytest.MonkeyPatch) -> None:
    """An UPDATE by an older statement drops the value of a new column."""
    _skip_versions(patch, lambda _, table: any(column.hidden for column in table.columns))


# ---- Work ----


def indexes_are_not_corrected(patch: pytest.MonkeyPatch) -> None:
    """Entries that changed while the index was loaded stay wrong."""
    patch.setattr(TableWork, "_correct_index", _nothing)


def older_rows_have_no_initial_value(patch: pytest.MonkeyPatch) -> None:
    """Rows that were stored before a column was added have NULL there, not its default."""
    patch.setattr(table_rows, "decode_datum", lambda column, stored: None)
    patch.setattr(table_rows, "_compiled", {})  # else the codecs of the fault would outlive it


# ---- Writers ----


def entries_of_deleted_rows_stay(patch: pytest.MonkeyPatch) -> None:
    """DELETE removes the row, but not its entries."""
    emit = writer.IndexEntries.emit_delete
    patch.setattr(writer.IndexEntries, "emit_delete", lambda index, source: index.is_primary and emit(index, source))


def old_entries_of_changed_rows_stay(patch: pytest.MonkeyPatch) -> None:
    """UPDATE adds the new entry, and leaves the old one."""
    replace = writer.IndexEntries._emit_replacement

    def add(index: Any, source: Any, *, moves_keys: bool) -> None:
        replace(index, source, moves_keys=moves_keys) if moves_keys else index.emit_insert(source)

    patch.setattr(writer.IndexEntries, "_emit_replacement", add)


# ---- Versions and transactions ----


def older_leases_are_not_waited_for(patch: pytest.MonkeyPatch) -> None:
    """A version is published while a node still uses the one before the last."""
    patch.setattr(CatalogLeases, "_wait_older_gone", _nothing)


def statements_move_past_every_change(patch: pytest.MonkeyPatch) -> None:
    """A slow write that began before an index commits rows without entries."""
    patch.setattr(catalog_moves, "_is_concerned", lambda execution, dependencies, newest: False)


def transactions_outlive_every_change(patch: pytest.MonkeyPatch) -> None:
    """A transaction that began before an index commits rows without entries."""
    patch.setattr(draft, "can_outlive", lambda used, present, *, has_written: True)


def changes_in_transactions_need_no_barrier(patch: pytest.MonkeyPatch) -> None:
    """Others write a table while a transaction commits an index for it."""

    async def none(self: CatalogDraft, *, is_alone: bool) -> list:
        return []

    patch.setattr(CatalogDraft, "barred", none)


def changes_of_dead_nodes_are_left(patch: pytest.MonkeyPatch) -> None:
    """No other node finishes or undoes the schema change of a node that died."""
    patch.setattr(SchemaChanges, "_is_orphaned", lambda *_: False)


QUIET = ("transfer",)
SCHEMA = ("schema",)
MUTANTS = (
    Mutant(write_only_is_skipped, ("delays",), SCHEMA),
    Mutant(enforced_is_skipped, (STRICT_UNIQUE,), SCHEMA),
    Mutant(layouts_are_used_before_all_nodes_know_them, ("delays",), SCHEMA),
    Mutant(columns_are_visible_before_all_statements_keep_them, QUIET, ("columns",)),
    Mutant(indexes_are_not_corrected, QUIET, SCHEMA),
    Mutant(older_rows_have_no_initial_value, QUIET, SCHEMA),
    Mutant(entries_of_deleted_rows_stay, QUIET, SCHEMA),
    Mutant(old_entries_of_changed_rows_stay, QUIET, SCHEMA),
    Mutant(older_leases_are_not_waited_for, ("old version",), SCHEMA),
    Mutant(statements_move_past_every_change, QUIET, SCHEMA),
    Mutant(transactions_outlive_every_change, QUIET, SCHEMA),
    Mutant(changes_in_transactions_need_no_barrier, (STRICT_BLOCKS,), SCHEMA),
    Mutant(changes_of_dead_nodes_are_left, ("schema change",), SCHEMA),
)
