"""A planned schema change that needs no work on rows: it edits the catalogue in a transaction of its own, or the open transaction's draft.

Invariants:
- It returns when every node uses the new version (`catalog.leases`), or leaves that to COMMIT.  So the next statement sees it at any node.
- The transaction that takes a name checks that it is free.

Not here: changes of one table that take several steps (`table_change`).
"""

from collections.abc import Awaitable, Callable
from typing import TypeAlias

import msgspec

from dsdb.sql.bind.context.effects import must_be_alone
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.compatibility import can_coexist
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.temporary import has_temporary
from dsdb.sql.ddl.objects.ownership import checked
from dsdb.sql.ddl.schema.change_locks import add_to_draft, commit_change
from dsdb.sql.ddl.schema.unfinished_changes import busy_table, wait_idle
from dsdb.sql.session.context.services import BlockNeededError, Execution
from dsdb.sql.session.state.result import Notice, Result

Edit: TypeAlias = Callable[[CatalogEditor], Awaitable[tuple[Notice, ...]]]
"""Changes the catalogue, and returns notices."""


class DdlPlan:
    """A planned schema change."""

    is_writing = False
    is_reading = False

    def __init__(self, tag: str, edit: Callable[[Execution], Edit]) -> None:
        self._tag = tag
        self._edit = edit

    async def run(self, execution: Execution) -> Result:
        """Change the catalogue, or the open transaction's draft of it."""
        catalogs = execution.services.catalogs
        if not execution.is_in_block and execution.catalog.temporary_schema_id is not None and not must_be_alone(self._tag):
            await self._check_is_shared(execution)
        edit = self._edit(execution)
        if execution.is_in_block:
            editor = CatalogEditor(execution.catalog, catalogs.take_id)
            notices = await checked(edit, execution.session)(editor)
            busy = busy_table(editor)
            if busy is not None:
                await wait_idle(busy, execution)
            await add_to_draft(editor, execution)
        else:
            notices = await commit_change(edit, execution, execution.session.note_commit)
        return Result(self._tag, notices=notices)

    async def _check_is_shared(self, execution: Execution) -> None:
        """Raise BlockNeededError if the statement may be about temporary objects, which only the draft of a transaction has.

        DROP and TRUNCATE of other objects stay outside a block, because only there they end an unfinished change without waiting for it.
        """
        if not self._tag.startswith(("DROP", "TRUNCATE")):
            raise BlockNeededError
        trial = CatalogEditor(execution.catalog, execution.services.catalogs.take_id)
        await self._edit(execution)(trial)
        if has_temporary(trial.changes, execution.catalog):
            raise BlockNeededError


def check_is_online(editor: CatalogEditor, execution: Execution) -> None:
    """Raise BlockNeededError if other statements could not go on using a table that an editor changes, or another change is under way."""
    for old, new in () if execution.is_in_block else editor.changes.values():
        if isinstance(old, TableDescriptor) and isinstance(new, TableDescriptor):
            is_only_listed = msgspec.structs.replace(old, version=new.version, referenced_by=new.referenced_by) == new
            if not is_only_listed and (old.pending or not can_coexist(old, new)):
                raise BlockNeededError
