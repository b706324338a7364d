"""The operations that read at a timestamp: keys, spans and refreshes (rules 3 to 5, and 7).  They take no latch, and propose nothing."""

from contextlib import closing
from functools import partial

from msgspec.structs import replace

from dsdb.kv.requests import ReadRequest, RefreshReply, RefreshRequest, Reply, ScanRequest
from dsdb.scheduler import turn
from dsdb.storage.timestamp import Timestamp
from dsdb.store.evaluation import evaluate, latched_reads, validation
from dsdb.store.evaluation.changed_rows import RefreshedRows
from dsdb.store.evaluation.operation import Evaluated, Operation, Unlatched
from dsdb.store.replica.read_latches import ReadLatches
from dsdb.store.replica.replica import Replica
from dsdb.store.requests.cold_requests import run_read
from dsdb.store.transactions.driver import Driver


class Read(Operation[Reply]):
    """Reads keys or scans spans."""

    request: ReadRequest | ScanRequest
    read_latches: ReadLatches

    def evaluate(self) -> Evaluated[Reply]:
        """Read at the request's timestamp, or at one that the leaseholder takes."""
        replica, request = self.replica, self.request
        # A read that has got a task could not be a latched read (rule 62), or the rows that are added to it could not (`read_ahead`).
        if request.known_ts and not self.has_task and (reply := latched_reads.serve(replica, request, self.read_latches)):
            return reply
        if (ts := request.ts) is None:
            ts = self.ts = self.ts or self._take_timestamp()
        if self.has_task and replica.context.disk_reads.is_slow:
            return run_read(replica.context.disk_reads, request, partial(_read, replica, ts))
        return _read(replica, ts, request)

    def _take_timestamp(self) -> Timestamp:
        # No transaction writes at the timestamp of a scan without an attempt, so it need not be newly issued.  Thus the settings that
        # nodes read every few seconds cause no writes and no closed timestamps in an idle cluster.
        if self.request.attempt is None and isinstance(self.request, ScanRequest):
            return self.replica.context.timestamps.newest_nowait() or self.fresh()
        return self.fresh()


def _read(replica: Replica, ts: Timestamp, request: ReadRequest | ScanRequest) -> Reply:
    return evaluate.read(replica, request, ts) if isinstance(request, ReadRequest) else evaluate.scan(replica, request, ts)


def refresh(driver: Driver, replica: Replica, request: RefreshRequest) -> Operation[Reply]:
    """Return the operation for a refresh."""
    # A filtered request has one reply with all changed rows.
    if len(request.spans) > validation.SLICE_SPANS and not request.is_filtered:
        return Unlatched(replica, partial(_refresh_slices, driver, replica, request))
    if all(span.end == span.start + b"\x00" for span in request.spans):
        return Unlatched(replica, partial(_refresh_keys, replica, request))
    return Unlatched(replica, partial(_refresh_spans, replica, request, request.unchanged(), RefreshedRows()))


async def _refresh_slices(driver: Driver, replica: Replica, request: RefreshRequest) -> Reply:
    """Refresh each slice as a request of its own."""
    for at in range(0, len(request.spans), validation.SLICE_SPANS):
        if at:
            await turn(is_urgent=True)
        part = slice(at, at + validation.SLICE_SPANS)
        await driver.run(refresh(driver, replica, replace(request, spans=request.spans[part], lows=request.lows[part])))
    return RefreshReply()


def _refresh_keys(replica: Replica, request: RefreshRequest) -> Reply:
    validation.refresh(replica, request.unchanged(), request.attempt, request.high)
    return RefreshReply()


async def _refresh_spans(replica: Replica, request: RefreshRequest, rest: list[validation.Unchanged], changed: RefreshedRows) -> Reply:
    """Record spans as read, and then search them with pauses.  `rest` and `changed` keep the progress across obstacles."""
    terms = replica, rest, request.attempt, request.high
    validation.record(*terms)
    with closing(validation.search_snapshot(*terms, changed if request.is_filtered else None)) as steps:
        for _ in steps:
            await turn(is_urgent=True)
    return RefreshReply(tuple(changed.rows))
