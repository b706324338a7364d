"""The ways in which a schema change reaches the catalogue, and the check that a statement runs in one that suits its edit.

    statement, catalogue ─ `statement_ways.choose_ways` ─▶ ONE_COMMIT, if it may ▸ else ONLINE or DRAFT
    its edit ───────────── `ways_of_edit` ───────────────▶ the ways that can publish it
    its change of a table ─ `table_change.way_of_change` ▶ ONLINE, STATEMENT_JOB or DRAFT

Most definitions are bound by their edit, which runs under the lock on the catalogue.  So the edit may show that the chosen way does not
suit.  `check_way` then restarts the statement in the next one.

Invariants:
- The functions that choose are pure.  An edit only notes its needs in the editor, and never restarts a statement itself.
- A statement moves only from ONE_COMMIT to ONLINE to DRAFT, and has had no effect when it does.  DRAFT suits every edit.
"""

import enum
from collections.abc import Collection

import msgspec

from dsdb.sql.catalog.catalog import Changes
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.compatibility import can_coexist
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.draft import NotAtOnceError
from dsdb.sql.catalog.table_fields import overrides_job, table_losing_used_columns
from dsdb.sql.catalog.temporary import has_temporary
from dsdb.sql.ddl.core.partition_rules import changes_partitions
from dsdb.sql.session.context.execution import Execution, TxnBlockNeededError


class Way(enum.Enum):
    """How a schema change reaches the catalogue."""

    ONE_COMMIT = enum.auto()
    """In the draft of a transaction of its own, which takes no locks and never waits (rule 55).  For small, idle tables."""
    ONLINE = enum.auto()
    """In versions that other statements survive: one, or the steps of a job."""
    STATEMENT_JOB = enum.auto()
    """A job runs the whole statement in the draft of a transaction, at any node.  The statement begins it as one that is ONLINE."""
    DRAFT = enum.auto()
    """In the draft of a transaction that may take locks and any time: the client's, or one for this statement."""


def way_of(execution: Execution) -> Way:
    """Return the way in which a statement runs."""
    if not execution.is_in_txn_block:
        return Way.ONLINE
    return Way.DRAFT if execution.exclusion is None else Way.ONE_COMMIT


def ways_of_edit(editor: CatalogEditor) -> list[Way]:
    """Return the ways that can publish the changes in an editor."""
    if editor.needs_draft or editor.follow_ups:
        return [Way.DRAFT]
    # Only the commit of a draft has the barriers that partitions need, and only a draft has temporary objects.
    is_online = not changes_partitions(editor.changes) and not has_temporary(editor.changes, editor.catalog)
    if busy_table(editor) is None:
        return [Way.ONE_COMMIT, Way.ONLINE, Way.DRAFT] if is_online else [Way.ONE_COMMIT, Way.DRAFT]
    # A draft waits for the end of the job.
    is_online = is_online and not any(overrides_job(old, new) for old, new in _replaced_tables(editor.changes))
    is_online = is_online and table_losing_used_columns(editor.changes, editor.catalog) is None
    return [Way.ONLINE, Way.DRAFT] if is_online else [Way.DRAFT]


def check_way(ways: Collection[Way], execution: Execution) -> None:
    """Restart a statement in its next way, unless it runs in one of these.  Raises NotAtOnceError, TxnBlockNeededError."""
    if (way := way_of(execution)) not in ways:
        raise NotAtOnceError if way is Way.ONE_COMMIT else TxnBlockNeededError


def note_disturbed_tables(editor: CatalogEditor, execution: Execution) -> None:
    """Note that an ONLINE edit needs a draft if statements could no longer use a table that it has changed, or a job changes one."""
    for old, new in _replaced_tables(editor.changes) if way_of(execution) is Way.ONLINE else ():
        is_only_listed = msgspec.structs.replace(old, version=new.version, referenced_by=new.referenced_by) == new
        editor.needs_draft |= not is_only_listed and (bool(old.pending) or not can_coexist(old, new))


def busy_table(editor: CatalogEditor) -> TableDescriptor | None:
    """Return a table with an unfinished change that an editor changes, or whose columns it may lose; None if there is none."""
    changed = next((old for old, _ in editor.changes.values() if isinstance(old, TableDescriptor) and old.pending), None)
    return changed or table_losing_used_columns(editor.changes, editor.catalog)


def _replaced_tables(changes: Changes) -> list[tuple[TableDescriptor, TableDescriptor]]:
    return [(old, new) for old, new in changes.values() if isinstance(old, TableDescriptor) and isinstance(new, TableDescriptor)]
