"""Notices tables that have outgrown their statistics, and has a few of their blocks sampled (a quick *survey*).

    a commit adds rows ─▶ expected rows of the table ─┬─ a fifth more than the statistics say ─▶ survey within a second or so
                                                      └─ by one load, or twice as many ─▶ also tell the other nodes;
                                                                                          a planner starts the survey, and waits for it

A load itself never waits, and a series of loads that no query interrupts causes few surveys.

Invariants:
- Planners wait for a table for at most WAIT_S after the first of them has begun to.
- Surveys that no planner waits for take at most one part in PAUSE_FACTOR of the time.
- Expected rows are a guess: a survey that begins after the guess replaces it.

Not here: changes that leave a table's size as it is (`table_statistics`).
"""

from collections.abc import Awaitable, Callable, Iterable
from typing import NoReturn, Protocol

import msgspec
import trio

from dsdb.env import Clock
from dsdb.env.tasks import BackgroundTasks
from dsdb.kv.errors import KvError
from dsdb.rpc import Method, MethodKind
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError

GROWTH_ROWS_MIN = 1_000
"""Added rows that call for a survey, besides the percentage.  All plans over fewer rows are about equally fast."""
MISLEADING_TIMES = 2
"""Planners wait if a table has so many times the rows of its statistics, however it has grown."""
WAIT_S = 2.0
"""Longest wait of a planner.  A quick survey takes about 25 ms for each column of a large table."""
REST_S = 1.0
"""Least time before a survey that no planner waits for."""
PAUSE_FACTOR = 30
"""Such a survey is also put off for so many times the duration of the last one."""
RESTS_MAX = 20
"""While loads go on, it is put off by REST_S again, up to so many times."""
WORK_SHARE = 0.9
"""Share of the time for such a survey.  Any share below 1 makes it yield to small statements."""
SIZES_MAX = 10_000
"""Tables whose expected rows a node remembers.  It is not told of dropped ones."""
TASK = "statistics of grown tables"


class TableSize(msgspec.Struct, frozen=True, array_like=True):
    """The rows that a table is expected to have.  rows_id: as of its descriptor; TRUNCATE changes it."""

    table_id: int
    rows_id: int
    rows: int


TABLE_LOADED: Method[TableSize, None] = Method(33, "table loaded", MethodKind.ONEWAY, TableSize, None)


class QuickStatistics(Protocol):
    """The statistics of this node (`table_statistics.Statistics`)."""

    percent: float

    def known_rows(self, table_id: int, rows_id: int) -> int:
        """Return the rows of a table by its statistics; 0 if it has none."""

    async def refresh(self) -> None:
        """Read the statistics that other nodes have stored.  Raises KvError, PortError."""

    async def survey_quickly(self, table: TableDescriptor, work_share: float) -> None:
        """Create a table's statistics from a few of its blocks.  Raises PortError."""


class TableGrowth:
    """One for each node.  Implements `dsdb.sql.statistics.source.GrowthWatch`."""

    def __init__(
        self,
        *,
        statistics: QuickStatistics,
        find_table: Callable[[TableSize], Awaitable[TableDescriptor | None]],
        announce: Callable[[TableSize], None],
        clock: Clock,
        tasks: BackgroundTasks,
    ) -> None:
        """find_table: returns None if the table was dropped or truncated since; announce: tells the other nodes."""
        self._statistics = statistics
        self._find_table = find_table
        self._announce = announce
        self._clock = clock
        self._tasks = tasks
        self._sizes: dict[int, TableSize] = {}
        """By table id, for the tables that have changed their size since their last survey here."""
        self.awaited: dict[int, trio.Event] = {}
        """Tables whose statistics would mislead a planner, by id.  The event ends the wait."""
        self._wanted: set[int] = set()
        """Those of them that a planner waits for."""
        self._loads = 0
        """Number of the commits that have added at least GROWTH_ROWS_MIN rows."""
        self._has_grown = trio.Event()
        self._is_wanted = trio.Event()

    # ---- Requests of statements ----

    def note_growth(self, table: TableDescriptor, rows: int) -> None:
        """Count the rows that a commit has added to a table; negative if it has deleted more."""
        rows_id = table.rows_id
        known, before = self._statistics.known_rows(table.table_id, rows_id), self._sizes.get(table.table_id)
        expected = rows + (before.rows if before is not None and before.rows_id == rows_id else known)
        self._expect(size := TableSize(table.table_id, rows_id, max(expected, 0)))
        self._loads += rows >= GROWTH_ROWS_MIN
        if not self._is_outgrown(known, expected):
            return
        self._has_grown.set()
        is_load = self._is_outgrown(known, known + rows)
        if is_load or (expected >= MISLEADING_TIMES * known + GROWTH_ROWS_MIN and table.table_id not in self.awaited):
            self.awaited.setdefault(table.table_id, trio.Event())
            self._announce(size)

    def hear(self, size: TableSize) -> None:
        """Take the announcement of another node.  That node surveys the table, unless a planner here needs it sooner."""
        if self._is_outgrown(self._statistics.known_rows(size.table_id, size.rows_id), size.rows):
            self._expect(size)
            self.awaited.setdefault(size.table_id, trio.Event())

    async def wait_surveyed(self, table_ids: Iterable[int]) -> None:
        """Wait until the statistics of some tables describe their loads, or for WAIT_S."""
        events = {table_id: self.awaited[table_id] for table_id in table_ids if table_id in self.awaited}
        if not events:
            return
        self._wanted.update(events)
        self._has_grown.set()
        self._is_wanted.set()
        with trio.move_on_after(WAIT_S):
            for event in events.values():
                await event.wait()
        for table_id, event in events.items():
            if not event.is_set():
                self._release(table_id)

    # ---- New statistics ----

    def note_statistics(self, table_id: int) -> None:
        """Take note that a table has new statistics."""
        size = self._sizes.get(table_id)
        if size is None or not self._is_due(size):
            self._forget(table_id)

    def _expect(self, size: TableSize) -> None:
        self._sizes[size.table_id] = size
        if len(self._sizes) > SIZES_MAX:
            self._forget(next(iter(self._sizes)))

    def _forget(self, table_id: int) -> None:
        self._sizes.pop(table_id, None)
        self._release(table_id)

    def _is_outgrown(self, known: int, expected: int) -> bool:
        percent = self._statistics.percent
        return percent > 0 and expected - known >= GROWTH_ROWS_MIN + known * percent / 100

    def _is_due(self, size: TableSize) -> bool:
        return self._is_outgrown(self._statistics.known_rows(size.table_id, size.rows_id), size.rows)

    def _release(self, table_id: int) -> None:
        self._wanted.discard(table_id)
        if (event := self.awaited.pop(table_id, None)) is not None:
            event.set()

    # ---- Background ----

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> NoReturn:
        """Survey the tables that have grown, first those that planners wait for, until cancelled."""
        task_status.started()
        rest_s = REST_S
        while True:
            await self._has_grown.wait()
            await self._rest(rest_s)
            began = self._clock.now()
            left = {table_id for table_id, size in self._sizes.items() if self._is_due(size)}
            self._has_grown = trio.Event()
            while left or self._wanted:
                table_id = min(self._wanted or left)
                left.discard(table_id)
                await self._survey_and_reset(table_id)
            self._is_wanted = trio.Event()
            rest_s = max(REST_S, PAUSE_FACTOR * (self._clock.now() - began))

    async def _rest(self, rest_s: float) -> None:
        """Wait for some time, and then for the end of a series of loads; or until a planner waits."""
        for pause_s in (rest_s, *[REST_S] * RESTS_MAX):
            loads = self._loads
            with trio.move_on_after(pause_s):
                await self._is_wanted.wait()
                return
            if loads == self._loads:
                return

    async def _survey_and_reset(self, table_id: int) -> None:
        """Survey a table.  Whatever comes of that, only the rows that were added meanwhile count from now on."""
        size = self._sizes.get(table_id)
        if size is not None:
            await self._tasks.attempt(TASK, f"table {table_id}", self._survey, size, expected=(KvError, PortError, SqlError))
        later = self._sizes.get(table_id)
        if size is not None and later is not None and later.rows_id == size.rows_id:
            rows = self._statistics.known_rows(table_id, size.rows_id) + later.rows - size.rows
            self._sizes[table_id] = TableSize(table_id, size.rows_id, rows)
        self.note_statistics(table_id)

    async def _survey(self, size: TableSize) -> None:
        await self._statistics.refresh()
        if self._is_due(size) and (table := await self._find_table(size)) is not None:
            await self._statistics.survey_quickly(table, 1.0 if size.table_id in self._wanted else WORK_SHARE)
