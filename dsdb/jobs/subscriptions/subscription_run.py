"""Runs one subscription at this node, until it is altered or dropped, or another node has taken it over.

    connect ▸ check the slot ▸ new epoch ▸ first copies ▸ apply … ─ failure ─▶ note why ▸ back off ▸ connect …
                                                          └─ a new partition ─▶ add it ▸ connect …
    beside it, all the time: sample the source's log; report

Invariants:
- Every attempt begins at the committed position.  It refuses a slot that has moved past it, because changes would be missing.
- No failure ends the run, unless `disable_on_error` is set and the failure is not transient.
"""

import itertools
import logging
import math
from collections import deque
from collections.abc import Sequence
from contextlib import suppress

import trio
from msgspec.structs import replace

from dsdb.jobs.job_claim import JobClaim
from dsdb.jobs.subscriptions.applier import Applier, is_transient
from dsdb.jobs.subscriptions.first_copy import copy_tables
from dsdb.jobs.subscriptions.relations import UnknownTableError
from dsdb.jobs.subscriptions.target import SubscriberSession
from dsdb.postgres_client.pgoutput import Relation
from dsdb.postgres_client.publishers import PostgresPublisher, PostgresPublishers
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.jobs.migrations import migration_state_of
from dsdb.sql.catalog.jobs.subscriptions import REPORT_S, Progress, Report, SubscribedTable, Subscription, put_origin, read_progress
from dsdb.sql.catalog.node_lease import retried
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.errors import CannotConnectNowError, InternalError, ObjectNotInStateError, SqlError
from dsdb.sql.ports.publishers import SourceError
from dsdb.sql.ports.transactions import PortError
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.builtin.pg_lsn import lsn_text

log = logging.getLogger("dsdb.jobs")

SAMPLE_S, SAMPLE_WAIT_S = 1.0, 5.0
"""Time between two samples of the source's log, and the time limit for one."""
SAMPLES_PER_LISTING, UNPUBLISHED_MAX = 5, 100
"""How often a migration's subscription looks for new tables at the source, and how many it reports."""
RETRY_MIN_S, RETRY_MAX_S = 0.25, 5.0
"""Bounds of the back-off after a failure."""
COPY_RETRY_MAX_S = 300.0
"""Its upper bound after a first copy that has failed for good, because each attempt may read a whole table."""
WHY_CHARS_MAX = 2_000
_ANEW = "Drop the subscription, empty its tables, and create it again."
SAMPLES_MAX = 600
"""Samples that are kept while the position stays behind them.  Without older ones, the commits still tell the lag."""


class Lag:
    """Tells how far a subscription is behind, from samples of the source's log.  The clocks of the two servers need not agree.

    The tables are current as of the last sample that they have reached, or of the last applied commit if that is later.
    Times are microseconds, by this node's clock unless they are the source's.
    """

    def __init__(self, current_us: int) -> None:
        self.current_us = current_us
        """The tables have all that the source had committed at this time."""
        self.source_lsn = 0
        """The end of the source's log in the last sample; 0 if that has failed."""
        self._samples: deque[tuple[int, int]] = deque(maxlen=SAMPLES_MAX)
        """Positions that are not yet applied, each with the last time at which the log ended there."""
        self._ahead_us = 0
        """By how much this node's clock is ahead of the source's."""

    def sample(self, lsn: int, source_us: int, now_us: int) -> None:
        """Note where the source's log ended, and what its clock said, at some time."""
        self.source_lsn, self._ahead_us = lsn, now_us - source_us
        if self._samples and self._samples[-1][0] == lsn:
            self._samples.pop()
        if lsn:
            self._samples.append((lsn, now_us))

    def reach(self, lsn: int, committed_us: int) -> None:
        """Note the applied position, and when the source committed the last applied transaction; 0 if that is unknown."""
        while self._samples and self._samples[0][0] <= lsn:
            self.current_us = max(self.current_us, self._samples.popleft()[1])
        if committed_us:
            self.current_us = max(self.current_us, committed_us + self._ahead_us)


class SubscriptionRun:
    """One run of a subscription."""

    def __init__(self, claim: JobClaim[Subscription], publishers: PostgresPublishers) -> None:
        self._claim, self._services, self._executor, self._publishers = claim, claim.services, claim.executor, publishers
        self._lag = Lag(claim.row.report.current_us)
        self._target: SubscriberSession | None = None
        self._applier: Applier | None = None
        """Of the present attempt, once it has come so far."""
        self._copying: tuple[int, int] | None = None
        """While tables are copied: the id of the present one, and its rows so far."""
        self._failures = 0
        """Since the last progress."""
        self._unpublished: tuple[str, ...] = ()

    async def run(self) -> None:
        """Copy and apply until the claim ends, or the subscription is disabled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._watch_source)
            nursery.start_soon(self._report)
            while self._claim.row.is_enabled:
                try:
                    await self._attempt()
                except SqlError as error:
                    await self._back_off(error)
                except PortError as error:
                    await self._back_off(CannotConnectNowError(str(error)))
                except Exception as error:  # the root of a job: without this, it would start again each second and show no reason
                    log.exception("subscription %s", self._claim.row.name)
                    await self._back_off(InternalError(f"internal error: {type(error).__name__}: {error}"))
            nursery.cancel_scope.cancel()

    async def _attempt(self) -> None:
        row = self._claim.row
        assert row.slot_name is not None, "it is enabled"
        async with self._publishers.connect(row.conninfo, row.name) as source:
            found = await self._begin_epoch(row.slot_name, source)
            await self._services.catalogs.renew()
            async with SubscriberSession(row, found.origin, self._services, self._executor, self._note_progress).opened() as self._target:
                tables = await self._with_copies(found.tables, self._target)
                await source.begin_changes(row.slot_name, found.origin.lsn, row.publications)
                log.info("subscription %s follows its source from %s", row.name, lsn_text(found.origin.lsn))
                computed = self._computed_columns if source.sends_generated else None
                self._applier = Applier(source, self._target, tables, self._services.now, computed)
                try:
                    await self._applier.run()
                except UnknownTableError as error:
                    if not await self._add_partition(error.relation, tables, self._target):
                        raise
                    self._applier = None

    def _table_named(self, relation: Relation) -> TableDescriptor | None:
        """Return the table that has the name of one of the source's."""
        catalog = self._services.catalogs.newest
        assert catalog is not None, "the attempt has read it"
        named = [each for each in catalog.tables(self._claim.row.database_id) if each.name == relation.name]
        return next((each for each in named if schema_name(catalog, each) == relation.schema), None)

    async def _computed_columns(self, relation: Relation) -> frozenset[str]:
        """Return the sent columns that both servers generate.  The stream does not tell which the source does."""
        row, table = self._claim.row, self._table_named(relation)
        own = {column.name for column in table.columns if column.generated is not None} if table is not None else set()
        if own.isdisjoint([name for name, *_ in relation.columns]):
            return frozenset()
        async with self._publishers.connect(row.conninfo, row.name, replicates=False) as source:
            return await source.generated_columns(relation.oid) & own

    def _new_partition(self, relation: Relation, tables: Sequence[SubscribedTable]) -> TableDescriptor | None:
        """Return the table for one that the source has added, if it is a further partition of a table whose partitions are subscribed."""
        catalog, table, ids = self._services.catalogs.newest, self._table_named(relation), {each.table_id for each in tables}
        if catalog is None or table is None or table.partition_of is None or any(each.source_oid == relation.oid for each in tables):
            return None
        above = [each.table_id for each in catalog.ancestors(table.table_id)]
        is_new = ids.isdisjoint([table.table_id, *above]) and any(each.table_id in ids for each in catalog.family(above[-1]))
        return table if is_new else None

    async def _add_partition(self, relation: Relation, tables: Sequence[SubscribedTable], target: SubscriberSession) -> bool:
        """Subscribe to a `_new_partition` unless it has rows, and tell whether that was done.  The next attempt copies it."""
        await target.run("ROLLBACK")
        await self._services.catalogs.renew()
        row, table = self._claim.row, self._new_partition(relation, tables)
        if table is None:
            return False
        await target.begin()
        if await target.has_rows(table.table_id):
            return False
        added = SubscribedTable(row.subscription_id, table.table_id, relation.oid, relation.schema, relation.name, needs_copy=True)
        await target.commit(target.origin.lsn, [added])
        log.info("subscription %s adds the new partition %s.%s", row.name, relation.schema, relation.name)
        return True

    async def _begin_epoch(self, slot_name: str, source: PostgresPublisher) -> Progress:
        """Keep all earlier runs from committing, and return the rows as they have left them."""
        slot_lsn = await source.slot_position(slot_name)
        if slot_lsn is None:
            hint = f"If it has never been read, create it there for the plugin pgoutput. Otherwise changes are lost. {_ANEW}"
            raise ObjectNotInStateError(f'the source has no replication slot "{slot_name}"', hint=hint)

        async def begin() -> Progress:
            txn = self._services.begin()
            found = await read_progress(txn, self._claim.row)
            origin = found.origin
            if slot_lsn > origin.lsn and not origin.has_new_slot:
                raise ObjectNotInStateError(
                    f'replication slot "{slot_name}" is at {lsn_text(slot_lsn)}, but the subscription only at {lsn_text(origin.lsn)}',
                    detail="Another client has read the slot, or it has been created again, so changes may be missing.",
                    hint=f"{_ANEW} To go on without them, run ALTER SUBSCRIPTION ... SET (slot_name = {quoted_name(slot_name)}).",
                )
            origin = replace(origin, lsn=max(origin.lsn, slot_lsn), epoch=origin.epoch + 1, has_new_slot=False)
            put_origin(txn, self._claim.row.subscription_id, origin)
            await txn.commit()
            return replace(found, origin=origin)

        found = await retried(begin)
        if (end_lsn := await source.log_end()) < found.origin.lsn:
            raise ObjectNotInStateError(
                f"the source's log ends at {lsn_text(end_lsn)}, but the subscription is already at {lsn_text(found.origin.lsn)}",
                detail="It is another server, or has been restored to an earlier time.",
                hint=_ANEW,
            )
        return found

    async def _with_copies(self, tables: list[SubscribedTable], target: SubscriberSession) -> list[SubscribedTable]:
        """Copy the tables that need it, and return all."""
        catalog, row = self._services.catalogs.newest, self._claim.row
        wanted = [each for each in tables if each.needs_copy and (catalog is None or catalog.table_by_id(each.table_id) is not None)]
        if not wanted:
            return tables
        self._copying = (0, 0)
        async with self._publishers.connect(row.conninfo, row.name) as source:
            copied = {each.table_id: each for each in await copy_tables(wanted, source, target, self._note_copying)}
        self._copying = None
        return [copied.get(each.table_id, each) for each in tables]

    def _note_copying(self, table_id: int, rows: int) -> None:
        self._copying = (table_id, rows)
        if rows and not self._claim.row.is_failed:
            self._claim.defer(why="")

    def _note_progress(self) -> None:
        if self._failures or self._claim.row.why:
            self._failures = 0
            self._claim.defer(why="", is_failed=False)

    async def _back_off(self, error: SqlError) -> None:
        """Store why an attempt has failed, and wait for the next one."""
        row, needs_help, was_copying = self._claim.row, not is_transient(error), self._copying is not None
        self._applier = self._copying = None
        is_enabled = not (needs_help and row.disables_on_error)
        why = _described(error, row, is_enabled=is_enabled)
        counts = {"copy_errors": row.copy_errors + 1} if was_copying else {"apply_errors": row.apply_errors + 1}
        self._claim.defer(why=why, is_failed=needs_help, is_enabled=is_enabled, **counts)
        with suppress(PortError, SqlError):
            await self._claim.store()
        if why != row.why:
            # The detail may show values of rows.
            log.warning("subscription %s: %s; system.subscriptions has more", row.name, error.message)
        self._failures += 1
        longest_s = COPY_RETRY_MAX_S if needs_help and was_copying else RETRY_MAX_S
        await trio.sleep(min(RETRY_MIN_S * math.pow(2, min(self._failures - 1, 20)), longest_s) if is_enabled else 0)

    async def _watch_source(self) -> None:
        """Sample the end of the source's log, over a connection of its own: the stream tells only how far it has come itself."""
        row = self._claim.row
        while True:
            with suppress(SqlError, trio.TooSlowError):
                async with self._publishers.connect(row.conninfo, row.name, replicates=False) as source:
                    for number in itertools.count():
                        asked_us = self._services.now()
                        with trio.fail_after(SAMPLE_WAIT_S):
                            self._lag.sample(*await source.present(), asked_us)
                        if number % SAMPLES_PER_LISTING == 0:
                            await self._look_for_new_tables(source)
                        await trio.sleep(SAMPLE_S)
            self._lag.source_lsn = 0
            await trio.sleep(RETRY_MAX_S)

    async def _look_for_new_tables(self, source: PostgresPublisher) -> None:
        """Note the tables that a migration misses.  Other subscriptions may well want only some tables."""
        row, catalog = self._claim.row, self._services.catalogs.newest
        course = migration_state_of(None if catalog is None else catalog.database_by_id(row.database_id))
        if course is not None and course.name == row.name:
            with trio.fail_after(SAMPLE_WAIT_S):
                names = [f"{quoted_name(schema)}.{quoted_name(name)}" for schema, name in await source.unpublished(course.name)]
            self._unpublished = tuple([name for name in names if name not in course.left_out][:UNPUBLISHED_MAX])
            await self._look_for_new_partitions(source, course.name)

    async def _look_for_new_partitions(self, source: PostgresPublisher, publication: str) -> None:
        """Have a new partition added before its first change.  One that was attached with its rows may never have any."""
        with trio.fail_after(SAMPLE_WAIT_S):
            published = await source.published_partitions(publication)
        if (applier := self._applier) is not None:
            known = {each.source_oid for each in applier.tables}
            new = [Relation(oid, schema, name, (), ()) for oid, schema, name in published if oid not in known]
            applier.wanted = next((each for each in new if self._new_partition(each, applier.tables) is not None), None)

    async def _report(self) -> None:
        """Write what the views show.  That also finds out whether the run has ended."""
        applier = None
        while True:
            await trio.sleep(REPORT_S)
            if applier is not None and applier is self._applier and not self._claim.row.is_failed:
                # The stream has lasted, also if it had nothing to commit.
                self._note_progress()
            applier, (copying_id, copying_rows) = self._applier, self._copying or (0, 0)
            report = Report(self._services.now(), copying_id=copying_id, copying_rows=copying_rows, unpublished=self._unpublished)
            if applier is not None and self._target is not None:
                # The applier meets the same failure.
                with suppress(SourceError), trio.move_on_after(REPORT_S):
                    await applier.confirm(wants_reply=True)
                self._lag.reach(self._target.origin.lsn, applier.applied_us)
                report = replace(report, received_lsn=applier.received_lsn, sent_us=applier.sent_us, received_us=applier.received_us)
            with suppress(PortError, SqlError):
                await self._claim.store(report=replace(report, current_us=self._lag.current_us, source_lsn=self._lag.source_lsn))


def _described(error: SqlError, row: Subscription, *, is_enabled: bool) -> str:
    """Return an error in one text: what has happened, where, and the next step."""
    where = f"In {', of '.join(error.context.splitlines())}." if error.context else None
    enable = f"ALTER SUBSCRIPTION {quoted_name(row.name)} ENABLE"
    then = f"It is tried again by itself, and at once after {enable}." if is_enabled else f"Then run {enable}."
    message = error.message if error.message.endswith((".", "?")) else f"{error.message}."
    first = " ".join(filter(None, [message, error.detail]))[:WHY_CHARS_MAX]
    return " ".join(filter(None, [first, where, error.hint, None if is_transient(error) else then]))
