"""The counters of a node behind the pg_stat views.

    statements of the node's sessions ─▶ Counters ─ `report` ─▶ the gateway that reads a view, which sums the reports of all nodes

Invariants:
- A statement is counted at its gateway, wherever its rows are.  Counting takes no message, lock or write.
- Counts live in memory.  They only rise, until the node restarts or they are reset.
- The counts of a database include those of its dropped tables.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from enum import StrEnum

import msgspec

PRIMARY = 0
"""Stands for the id of the primary index, which changes with TRUNCATE."""
OBJECTS_MIN = 4_096
"""With fewer tables and databases, the counts of dropped ones are kept."""
SESSION_PID: ContextVar[int | None] = ContextVar("process id of the session", default=None)
"""Of the session that the task serves, or that has started its job."""


class IndexCounts(msgspec.Struct, array_like=True):
    """The uses of an index.  entries: that its scans have read; rows: that they have fetched from the table."""

    scans: int = 0
    entries: int = 0
    rows: int = 0


class TableCounts(msgspec.Struct, array_like=True):
    """The uses of a table.  Changed rows include those that were rolled back."""

    table_id: int
    database_id: int
    scans: int = 0
    scanned_rows: int = 0
    """Scans without a condition on a key, and the rows that they have read."""
    inserted: int = 0
    updated: int = 0
    deleted: int = 0
    indexes: dict[int, IndexCounts] = {}
    """By index id, or PRIMARY."""
    analyzes: int = 0
    renewals: int = 0
    """How often ANALYZE, and how often the node by itself, has collected statistics."""
    analyzed_us: int = 0
    """`made_us` of the statistics of the last ANALYZE."""
    base: tuple[int, int] = (0, 0)
    """The table's `rows_id`, and `made_us` of its statistics or 0.  The next two count the committed rows since."""
    changed: int = 0
    added: int = 0

    def add(self, more: "TableCounts") -> None:
        """Add the counts of another node, except for those since `base`."""
        _add_fields(self, more, ("scans", "scanned_rows", "inserted", "updated", "deleted", "analyzes", "renewals"))
        self.analyzed_us = max(self.analyzed_us, more.analyzed_us)
        for index_id, counts in more.indexes.items():
            _add_fields(self.indexes.setdefault(index_id, IndexCounts()), counts, IndexCounts.__struct_fields__)


class RecentScans(dict[tuple[int, int, tuple[int, ...], bool], IndexCounts]):
    """Scans that are not in the counts of their tables yet.

    A key has the ids of a table, of its database and of the indexes, none for a sequential scan, and whether they cover the query.
    """

    def __missing__(self, path: tuple[int, int, tuple[int, ...], bool]) -> IndexCounts:
        return self.setdefault(path, IndexCounts())

    def move_to(self, tables: dict[int, TableCounts]) -> None:
        """Add them to the counts of tables, by id."""
        while self:
            (table_id, database_id, index_ids, is_covering), recent = self.popitem()
            counts = tables.setdefault(table_id, TableCounts(table_id, database_id))
            if not index_ids:
                counts.scans += recent.scans
                counts.scanned_rows += recent.entries
            for at, index_id in enumerate(index_ids):
                recent.rows = 0 if is_covering or at else recent.entries
                _add_fields(counts.indexes.setdefault(index_id, IndexCounts()), recent, IndexCounts.__struct_fields__)


class DatabaseCounts(msgspec.Struct, array_like=True):
    """The work in a database.  since_us: wall clock at which the counting began."""

    database_id: int
    since_us: int
    commits: int = 0
    rollbacks: int = 0
    deadlocks: int = 0
    returned: int = 0
    """Rows and index entries that scans have read."""
    fetched: int = 0
    inserted: int = 0
    updated: int = 0
    deleted: int = 0
    sessions: int = 0
    abandoned: int = 0
    fatal: int = 0
    killed: int = 0
    """Sessions that ended by a lost connection, by an error, and at an operator's request."""
    session_s: float = 0.0
    active_s: float = 0.0
    idle_in_transaction_s: float = 0.0

    def add(self, more: "DatabaseCounts") -> None:
        """Add the counts of another node."""
        _add_fields(self, more, self.__struct_fields__[2:])
        self.since_us = max(self.since_us, more.since_us)

    def add_table(self, table: TableCounts) -> None:
        """Add the rows that were read and changed in a table."""
        _add_fields(self, table, ("inserted", "updated", "deleted"))
        self.returned += table.scanned_rows + sum([index.entries for index in table.indexes.values()])
        self.fetched += sum([index.rows for index in table.indexes.values()])


def _add_fields(counts: object, more: object, names: tuple[str, ...]) -> None:
    for name in names:
        setattr(counts, name, getattr(counts, name) + getattr(more, name))


class Command(StrEnum):
    """A kind of work whose progress is shown."""

    ANALYZE = "ANALYZE"
    COPY_FROM = "COPY FROM"
    COPY_TO = "COPY TO"
    CREATE_INDEX = "CREATE INDEX"


class Progress(msgspec.Struct, array_like=True, eq=False):
    """A running command.  table_id, index_id: 0 if it has none; pid: None for a job that no session has started at this node."""

    command: str
    database: str
    table_id: int = 0
    index_id: int = 0
    phase: str = ""
    rows: int = 0
    pid: int | None = msgspec.field(default_factory=SESSION_PID.get)


class CountsRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Asks for the counts of all databases, and of the tables of one.

    resets: first zero the counts of that database, or only those of one table if table_id is given.
    """

    database_id: int | None = None
    resets: bool = False
    table_id: int | None = None


class NodeCounts(msgspec.Struct, frozen=True, kw_only=True):
    """The answer of a node.  started_us: wall clock at its start, from which the databases count that it does not list."""

    started_us: int
    databases: tuple[DatabaseCounts, ...]
    tables: tuple[TableCounts, ...]
    running: tuple[Progress, ...]


class Counters:
    """One for each node.  now: returns the wall clock in microseconds."""

    def __init__(self, now: Callable[[], int]) -> None:
        self._now = now
        self._started_us = now()
        self.tables: dict[int, TableCounts] = {}
        """By table id."""
        self.scans = RecentScans()
        self._databases: dict[int, DatabaseCounts] = {}
        """By database id, without the counts in `tables`."""
        self._running: dict[Progress, None] = {}
        self._objects_max = OBJECTS_MIN

    def of_database(self, database_id: int) -> DatabaseCounts:
        """Return the counts of a database, for the caller to raise at once."""
        found = self._databases.get(database_id)
        if found is None:
            found = self._databases[database_id] = DatabaseCounts(database_id, self._started_us)
        return found

    def of_table(self, table_id: int, database_id: int) -> TableCounts:
        """Return the counts of a table, for the caller to raise at once."""
        return self.tables.get(table_id) or self.tables.setdefault(table_id, TableCounts(table_id, database_id))

    @property
    def is_crowded(self) -> bool:
        """Whether it counts so many tables and databases that `forget_dropped` is due."""
        return len(self.tables) + len(self.scans) + len(self._databases) > self._objects_max

    def forget_dropped(self, has_table: Callable[[int], object], has_database: Callable[[int], object]) -> None:
        """Move the counts of tables that no longer exist into those of their databases, and drop those of such databases."""
        self.scans.move_to(self.tables)
        for counts in [counts for counts in self.tables.values() if not has_table(counts.table_id)]:
            self.of_database(counts.database_id).add_table(self.tables.pop(counts.table_id))
        self._databases = {number: counts for number, counts in self._databases.items() if has_database(number)}
        self._objects_max = max(OBJECTS_MIN, 4 * (len(self.tables) + len(self._databases)))

    @contextmanager
    def showing(self, progress: Progress) -> Iterator[Progress]:
        """Show a command while it runs."""
        self._running[progress] = None
        try:
            yield progress
        finally:
            del self._running[progress]

    def report(self, request: CountsRequest) -> NodeCounts:
        """Answer a request."""
        self.scans.move_to(self.tables)
        if request.resets and request.database_id is not None:
            self._reset(request.database_id, request.table_id)
        databases = {number: msgspec.structs.replace(counts) for number, counts in self._databases.items()}
        for table in self.tables.values():
            databases.setdefault(table.database_id, DatabaseCounts(table.database_id, self._started_us)).add_table(table)
        tables = [counts for counts in self.tables.values() if counts.database_id == request.database_id and not request.resets]
        return NodeCounts(
            started_us=self._started_us, databases=tuple(databases.values()), tables=tuple(tables), running=tuple(self._running)
        )

    def _reset(self, database_id: int, table_id: int | None) -> None:
        """Zero counts, except those that estimate the rows of tables."""
        for old in [old for old in self.tables.values() if old.database_id == database_id and table_id in (None, old.table_id)]:
            self.of_database(database_id).add_table(old)
            self.tables[old.table_id] = TableCounts(
                old.table_id, database_id, analyzed_us=old.analyzed_us, base=old.base, changed=old.changed, added=old.added
            )
        if table_id is None:
            # In place, because the epochs of sessions refer to it.
            counts, zero = self.of_database(database_id), DatabaseCounts(database_id, self._now())
            for name in zero.__struct_fields__:
                setattr(counts, name, getattr(zero, name))
