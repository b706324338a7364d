"""Writes that a statement binds only when a run needs them: those to the leaves of a partitioned table, and the actions of foreign keys.

Invariants:
- A kept write is the one that the run's catalogue would give.
"""

import weakref
from collections.abc import Callable, Hashable
from copy import copy

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.dependencies import RecordingCatalog
from dsdb.sql.session.commands.definers import as_owner
from dsdb.sql.session.context.execution import Execution

WRITES_MAX = 2_048
"""Compiled writes that one statement keeps."""


class LateWrites[T]:
    """The cache of one plan."""

    def __init__(self) -> None:
        self._known: dict[Hashable, tuple[T, RecordingCatalog, weakref.ref[Catalog]]] = {}
        """Each write with its dependencies, and the latest version of the catalogue that it is known to serve."""

    def get(self, key: Hashable, execution: Execution, compile_: Callable[[StatementBinder], T], owner_id: int | None = None) -> T:
        """Return a write, and compile it if need be.  owner_id: the role that it runs as, if not the current one.  Raises SqlErrors."""
        known, catalog = self._known.get(key), execution.catalog
        if known is not None and known[2]() is catalog:
            return known[0]
        if known is not None and known[1].is_unchanged_in(catalog):
            write, lookups, _ = known
        else:
            if len(self._known) >= WRITES_MAX:
                self._known.clear()
            # Other sessions will use the write, so it keeps a copy of this one, as a plan does.
            lookups, session, count = RecordingCatalog(catalog), copy(execution.session), len(execution.parameters) - len(STATEMENT_VALUES)
            if owner_id is not None:
                lookups.role_by_id(owner_id)  # the write depends on its name
                with as_owner(execution, owner_id):
                    session = copy(execution.session)
            binder = StatementBinder(lookups, session, execution.services.compile_call, (), count)
            with binder.formats():
                write = compile_(binder)
            session.forget_statement()
            lookups.release_others()
        self._known[key] = write, lookups, weakref.ref(catalog)
        return write
