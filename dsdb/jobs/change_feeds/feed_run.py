"""Runs one changefeed at this node: step after step, until it is paused, altered or dropped, or another node has taken it over.

    rounds since `resolved` (`rounds`) ─▶ sink ─ has everything ─▶ `resolved` is stored ─▶ pause ─▶ next step

Invariants:
- At least once, never a gap: a step that fails is continued after the last piece that the sink has confirmed.
- The claim is confirmed before each request, file, or batch of messages.  So a node that was paused sends at most one of them late.
- A failure of the sink or of the cluster only delays the feed.  It ends as `failed` if a repetition cannot help.  The row says why.
"""

import itertools
import logging
import math
from collections.abc import Iterator
from contextlib import aclosing

import trio

from dsdb.jobs.change_feeds.rounds import FeedStep, RefusedError, Rows, SinkError, first_step, next_step
from dsdb.jobs.change_feeds.sinks import Sink, sink_of
from dsdb.jobs.job_claim import JobClaim
from dsdb.jobs.runner import WHY_CHARS_MAX
from dsdb.sql.admin.destinations import feeds_beside
from dsdb.sql.catalog.jobs.change_feeds import ChangeFeed, FeedProgress, FeedState
from dsdb.sql.errors import InvalidParameterError, SqlError, UndefinedTableError
from dsdb.sql.history.table_changes import ChangedRows
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp

log = logging.getLogger("dsdb.jobs")

RETRY_MIN_S, RETRY_MAX_S = 0.5, 15.0
"""Bounds of the back-off after a failed step."""
_TOO_OLD = "The feed fell further behind than the cluster setting version_hold allows: create another one into an empty place."


class PieceCutter:
    """Cuts the rows of a round into pieces, after each of which a changefeed writes a checkpoint.

    Invariants:
    - All changes of a row are in one piece, so a feed continues at a key.
    - The cuts depend only on the rows, not on the batches in which they arrive.  So a repeated piece replaces its files with the same rows.

    rows_min: size of each piece but the last.
    """

    def __init__(self, rows_min: int) -> None:
        self._rows_min = rows_min
        self._count = 0
        """Rows of the current piece."""

    def cut(self, rows: ChangedRows) -> Iterator[ChangedRows | bytes]:
        """Yield the next rows, and between two pieces the first key of the later one."""
        begin, end = 0, rows.batch.num_rows
        while rows.key_at is not None and (at := begin + max(self._rows_min - self._count, 0)) < end:
            while 0 < at < end and rows.key_at(at) == rows.key_at(at - 1):
                at += 1
            if at == end:
                break
            if at > begin:
                yield _part(rows, begin, at)
            yield rows.key_at(at)
            begin, self._count = at, 0
        self._count += end - begin
        if begin < end:
            yield _part(rows, begin, end)


def _part(rows: ChangedRows, begin: int, end: int) -> ChangedRows:
    return ChangedRows(rows.batch[begin:end], None if rows.row_ids is None else rows.row_ids[begin:end])


class FeedRun:
    """One run of a changefeed."""

    def __init__(self, claim: JobClaim[ChangeFeed]) -> None:
        self._claim = claim
        self._services = claim.services
        self._resolved = claim.row.resolved
        """The sink has everything up to here.  The row follows, with the next heartbeat at the latest."""
        self._progress = claim.row.progress
        """The sink also has the next step up to here."""
        self._rows = claim.row.rows
        self._unconfirmed = 0
        """Rows that the sink got since it last confirmed that it has all."""
        self._failures = 0
        """Since the last progress."""
        self._sink: Sink | None = None

    async def run(self) -> None:
        """Send changes until the feed fails or the claim ends.  Raises PortError, SqlError if its row cannot be written."""
        log.info("changefeed %s runs here", self._claim.row.name)
        try:
            await self._send()
        finally:
            if self._sink is not None:
                await self._claim.close(self._sink.close)
            log.info("changefeed %s has ended here", self._claim.row.name)

    async def _send(self) -> None:
        while True:
            try:
                is_behind = await self._step()
            except UndefinedTableError as error:
                # Nothing is left to send, so the feed holds no versions back.
                return await self._note(str(error), state=FeedState.FAILED, resolved=MAX_TIMESTAMP)
            except RefusedError as error:
                return await self._note(str(error), state=FeedState.FAILED)
            except InvalidParameterError as error:
                return await self._note(f"{error}.  {_TOO_OLD}", state=FeedState.FAILED)
            except (SinkError, PortError, SqlError) as error:
                await self._note(str(error))
            except Exception as error:  # the root of a job: without this, it would start again each second and show no reason
                log.exception("changefeed %s", self._claim.row.name)
                await self._note(f"internal error: {type(error).__name__}: {error}")
            else:
                await trio.sleep(0 if is_behind else self._claim.row.interval_ms / 1000)
                continue
            self._failures += 1
            await trio.sleep(min(RETRY_MIN_S * math.pow(2, min(self._failures, 10)), RETRY_MAX_S))

    async def _step(self) -> bool:
        """Send the next rounds.  Return whether more is known to follow."""
        # With this timestamp an idle feed also ends soon after a PAUSE, so that a RESUME need not wait for its heartbeat.
        now, feed = await self._claim.guard(), self._claim.row
        if self._resolved != MIN_TIMESTAMP:
            begun = self._progress or FeedProgress(now)
            return await self._deliver(await next_step(self._services, feed.table_id, self._resolved, begun.now), begun) or begun.now < now
        if feed.start == MIN_TIMESTAMP:
            # Version 0.1.0 stored no start.  The time of the CREATE serves if its versions are still there.
            try:
                if feed.kept_since < now:
                    return await self._begin_at(feed.kept_since)
            except InvalidParameterError:
                pass
            await self._claim.store(start=now)
        return await self._begin_at(self._claim.row.start)

    async def _begin_at(self, start: Timestamp) -> bool:
        begun = self._progress if self._progress is not None and self._progress.now == start else FeedProgress(start)
        return await self._deliver(await first_step(self._services, self._claim.row.table_id, start), begun)

    async def _deliver(self, step: FeedStep, begun: FeedProgress) -> bool:
        """Send what the sink lacks of a step.  Return whether more is known to follow."""
        feed = self._claim.row
        sink = self._sink = self._sink or sink_of(feed, is_shared=bool(await feeds_beside(feed, self._services.begin())))
        numbers, self._unconfirmed = itertools.count(), 0
        for work in step.rounds:
            parts = [(number, rows) for rows, number in zip(work.rows, numbers) if number >= begun.part]
            if parts:
                await self._claim.perform(sink.begin(work, begun.files if parts[0][0] == begun.part else 0))
                for number, rows in parts:
                    await self._send_part(sink, rows, begun if number == begun.part else FeedProgress(begun.now, number))
                await self._claim.perform(sink.end())
                self._advance(self._resolved, FeedProgress(begun.now, parts[-1][0] + 1))
        self._advance(step.until, None)
        if self._rows != self._claim.row.rows or self._claim.row.why:
            await self._claim.store()
        return step.is_behind

    async def _send_part(self, sink: Sink, rows: Rows, begun: FeedProgress) -> None:
        cutter = PieceCutter(sink.piece_rows)
        async with aclosing(rows(begun.key)) as batches:  # type: ignore[type-var]
            async for batch in batches:
                for piece in cutter.cut(batch):
                    if isinstance(piece, bytes):
                        await self._claim.perform(sink.flush())
                        self._advance(self._resolved, FeedProgress(begun.now, begun.part, piece, sink.files))
                    else:
                        await self._claim.perform(sink.write(piece))
                        self._unconfirmed += piece.batch.num_rows

    def _advance(self, resolved: Timestamp, progress: FeedProgress | None) -> None:
        """Note how far the sink is, once it has confirmed all rows."""
        self._rows, self._unconfirmed = self._rows + self._unconfirmed, 0
        self._resolved, self._progress, self._failures = resolved, progress, 0
        self._claim.defer(resolved=resolved, progress=progress, rows=self._rows, why="")

    async def _note(self, why: str, *, state: FeedState = FeedState.RUNNING, resolved: Timestamp | None = None) -> None:
        """Store why a step failed."""
        why = without_passwords(why)[:WHY_CHARS_MAX]
        log.warning("changefeed %s: %s", self._claim.row.name, why)
        self._claim.defer(why=why, state=state, resolved=resolved or self._resolved)
        try:
            await self._claim.store()
        except (PortError, SqlError) as failure:
            log.info("changefeed %s: its state was not written: %s", self._claim.row.name, failure)
