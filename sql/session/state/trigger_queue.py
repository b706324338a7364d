"""The queues of work that follows writes: one for each statement, and one for the transaction.

    writes ─▶ `StatementQueue` ─ the statement's end ─▶ foreign keys ▸ EXCLUDE, deferrable keys ▸ AFTER triggers
                                                           └──────── those that are deferred ────────┴─▶ `DeferredQueue` ─▶ COMMIT

Invariants:
- Rows in a queue count in the session's memory.
- A rollback of the transaction's writes drops the events that were deferred since, and brings back those that have run since.

Not here: running them (`dsdb.sql.execute.writes.statement_end`).
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from functools import partial
from operator import itemgetter
from typing import Any, Protocol, TypeAlias

import msgspec
import pyarrow as pa

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.duckdb.runtime.spool import Spool
from dsdb.sql.errors import ObjectInUseError
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.resources.memory_budget import HeldRows, QueuedRows
from dsdb.sql.rows.client_tables import GivenTable
from dsdb.sql.session.state.client_inputs import NO_INPUTS, StatementInputs
from dsdb.sql.table.references import ChangedKeys, DeferredKeys
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import SqlType

Event: TypeAlias = tuple[Any, ...]
"""A `Handler`, followed by the values of its rows."""
Change: TypeAlias = tuple[int, str]
"""The id of a table, and a command."""

_WHAT = "the pending trigger events need"
_OF_TRANSITION = "the transition tables need"
_HANDLER = itemgetter(0)


class Constraint(Protocol):
    """The descriptor of something that may wait until COMMIT."""

    @property
    def name(self) -> str:
        """Its name in SET CONSTRAINTS."""

    @property
    def is_deferrable(self) -> bool:
        """Whether SET CONSTRAINTS concerns it."""

    @property
    def is_deferred(self) -> bool:
        """Whether it waits unless SET CONSTRAINTS says otherwise."""


class Handler(Protocol):
    """The handler of an event: a trigger, or a deferrable unique index."""

    @property
    def constraint(self) -> Constraint:
        """Its descriptor."""

    @property
    def table_id(self) -> int:
        """The table that the event's rows are of."""

    def handle(self, values: Row, execution: Any) -> Awaitable[None]:
        """Fire the trigger, or check the key."""


class TriggerEvent(msgspec.Struct, frozen=True, kw_only=True):
    """Why a trigger's function is called.

    when: BEFORE, AFTER or INSTEAD OF; level: ROW or STATEMENT; operation: INSERT, UPDATE, DELETE or TRUNCATE; schema: of the table.
    """

    name: str
    when: str
    level: str
    operation: str
    table: TableDescriptor
    schema: str
    arguments: tuple[str, ...]
    row_type: SqlType
    old: Row | None = None
    new: Row | None = None
    inputs: StatementInputs = NO_INPUTS
    """Its transition tables."""
    store_rows: Callable[[], Awaitable[None]] | None = None
    """Stores the earlier rows of the firing statement.  It is awaited before each statement and subtransaction of the function."""


class Transition:
    """The rows that a statement has changed in one table by one command, for transition tables."""

    def __init__(self) -> None:
        self.old: HeldRows[Row] = HeldRows(_OF_TRANSITION)
        self.new: HeldRows[Row] = HeldRows(_OF_TRANSITION)
        self.parts: dict[bool, list[pa.Table]] = {False: [], True: []}
        """The rows before these, in Arrow form, by whether they are the new ones."""
        self.tables: dict[bool, GivenTable] = {}
        """All rows, once a trigger has needed them."""

    def take_rows(self, *, is_new: bool) -> Sequence[Row]:
        """Remove and return the old or the new tuples."""
        rows, empty = self.new if is_new else self.old, HeldRows[Row](_OF_TRANSITION)
        self.old, self.new = (self.old, empty) if is_new else (empty, self.new)
        return rows


class StatementQueue(msgspec.Struct, eq=False):
    """The pending work for the end of a statement, also for the actions of its foreign keys."""

    keys: ChangedKeys = msgspec.field(default_factory=ChangedKeys)
    events: QueuedRows[Event] | None = None
    """Of AFTER triggers for rows, in order."""
    begun: tuple[Change, ...] = ()
    """Changes whose BEFORE triggers for the statement have fired."""
    ends: dict[Change, tuple[int, Sequence[Handler]]] = {}
    """AFTER triggers for the statement, in order, each with the number of events before them."""
    transitions: dict[Change, Transition] = {}
    spool: Spool | None = None
    """Keeps the events and transition tables that are in Arrow form."""

    def add(self, events: Sequence[Event]) -> None:
        """Add events of rows.  Raises OutOfMemoryError."""
        if self.events is None:
            self.events = QueuedRows(_WHAT)
        self.events.take(events)

    def add_end(self, change: Change, handlers: Sequence[Handler]) -> None:
        """Add triggers for the statement.  They replace those of the same change, so that they fire once, after all its rows."""
        self.ends.pop(change, None)
        self.ends[change] = len(self.events or ()), handlers

    def in_order(self) -> Iterator[Event]:
        """Yield the events of rows and of the statement."""
        events, done = self.events or (), 0
        for end, handlers in self.ends.values():
            yield from events[done:end]
            yield from ((handler,) for handler in handlers)
            done = end
        yield from events[done:]


class DeferredQueue:
    """The pending work for COMMIT."""

    def __init__(self) -> None:
        self.keys = DeferredKeys()
        """Of foreign keys and EXCLUDE.  Their checks look at the rows, so an entry whose write was undone only costs time."""
        self.events: QueuedRows[Event] = QueuedRows(_WHAT)

    def __bool__(self) -> bool:
        """Whether there is anything to do."""
        return bool(self.keys.added.undos or self.keys.removed.undos or self.keys.exclusive or self.events)

    def add(self, events: Sequence[Event], txn: Transaction) -> None:
        """Add events.  Raises OutOfMemoryError."""
        if events:
            txn.on_rollback(partial(self.events.__delitem__, slice(len(self.events), None)))
            self.events.take(events)

    def take(self, waits: Callable[[Constraint], bool], txn: Transaction) -> Sequence[Event]:
        """Remove and return the events, except those of constraints that stay deferred."""
        events = self.events
        handlers = set(map(_HANDLER, events))
        waiting = {handler for handler in handlers if waits(handler.constraint)}
        if waiting == handlers:
            return ()
        txn.on_rollback(partial(setattr, self, "events", events))
        self.events = QueuedRows(_WHAT)
        if not waiting:
            return events
        self.events.take([event for event in events if event[0] in waiting])
        return [event for event in events if event[0] not in waiting]

    def check_changes(self, changes: Iterable[tuple[object, object]]) -> None:
        """Refuse schema changes after which events would not fit their tables.  Raises ObjectInUseError."""
        tables = {handler.table_id for handler in set(map(_HANDLER, self.events))}
        for old, new in changes if tables else ():
            if isinstance(old, TableDescriptor) and old.table_id in tables and not (isinstance(new, TableDescriptor) and _fits(old, new)):
                verb = "DROP TABLE" if new is None else "ALTER TABLE"
                hint = "Run them first, by SET CONSTRAINTS ALL IMMEDIATE."
                raise ObjectInUseError(f'cannot {verb} "{old.name}" because it has pending trigger events', hint=hint)


def _fits(old: TableDescriptor, new: TableDescriptor) -> bool:
    """Tell whether a change leaves the rows, indexes and deferrable triggers of a table as they are."""
    deferrable = {(each.name, each.routine_id) for each in old.triggers if each.is_deferrable}
    is_kept = deferrable <= {(each.name, each.routine_id) for each in new.triggers}
    return is_kept and (old.name, old.columns, old.primary, old.indexes) == (new.name, new.columns, new.primary, new.indexes)
