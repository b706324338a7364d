"""Saves and restores backup schedules, changefeeds, and rules for ranges and placement.  The manifest calls them *duties*.

Invariants:
- Schedules and changefeeds come back paused and without their progress, because the old cluster may still write to their places.
- Only an encrypted backup has the secrets in their URLs.
- A restore warns of everything that it leaves out.
"""

from collections.abc import Mapping, Sequence
from contextlib import aclosing

import msgspec

from dsdb.backup.descriptor_rewrite import warning
from dsdb.backup.manifest import SavedDuties
from dsdb.backup.range_rules import RULES_PREFIX, read_rules, restore_rules
from dsdb.backup.restoring import Restore
from dsdb.sql.admin.destinations import normal_directory
from dsdb.sql.catalog.jobs.backup_schedules import BackupSchedule, backup_schedules
from dsdb.sql.catalog.jobs.change_feeds import ChangeFeed, FeedState, change_feeds
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.ports.placement_constraints import CLUSTER, rules_text
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.session.context.services import Services, TransactionStart
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.storage.keys import prefix_span, system_key
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp, to_milliseconds
from dsdb.store.load.range_settings import CLUSTER_TABLE

_NO_SECRETS = "only an encrypted backup has the secrets of its URL"
_replace = msgspec.structs.replace


async def read_duties(txn: Transaction, *, keeps_secrets: bool) -> SavedDuties:
    """Return the duties at the timestamp of a transaction, without their progress.  Raises PortError."""
    schedules, feeds = await backup_schedules(txn), await change_feeds(txn)
    places = [each.place for each in schedules] + [each.place for each in feeds]
    saved = {place: place if keeps_secrets else without_passwords(place) for place in places}
    return SavedDuties(
        schedules=tuple([_schedule_without_progress(each, saved[each.place]) for each in schedules]),
        feeds=tuple([_feed_without_progress(each, saved[each.place]) for each in feeds]),
        rules=await read_rules(txn),
        hidden_places=tuple(sorted({shown for place, shown in saved.items() if shown != place})),
    )


async def duties_between(
    begin: TransactionStart, since: Timestamp, until: Timestamp, *, keeps_secrets: bool
) -> tuple[tuple[Timestamp, SavedDuties], ...]:
    """Return the duties after each change in some time, the oldest first.  Raises InvalidParameterError if its versions are gone."""
    moments: set[Timestamp] = set()
    for prefix in (system_key("schedule"), system_key("changefeed"), RULES_PREFIX):
        # Most versions are heartbeats.  For each key, keep only the oldest of a run of versions with one definition.
        runs: list[tuple[bytes, object, Timestamp]] = []
        async with aclosing(begin().changes(prefix_span(prefix), since, until, with_base=True)) as pieces:  # type: ignore[type-var]
            async for piece in pieces:
                for key, ts, value in zip(*piece):
                    definition = value and _definition(prefix, value)
                    if runs and runs[-1][:2] == (key, definition):
                        runs.pop()
                    runs.append((key, definition, ts))
        moments.update([ts for _, _, ts in runs if ts > since])
    return tuple([(ts, await read_duties(begin(read_ts=ts), keeps_secrets=keeps_secrets)) for ts in sorted(moments)])


def _definition(prefix: bytes, stored: bytes) -> object:
    """Return a stored duty without its progress."""
    if prefix == RULES_PREFIX:
        return stored
    if prefix == system_key("schedule"):
        schedule = msgspec.msgpack.decode(stored, type=BackupSchedule)
        return _schedule_without_progress(schedule, schedule.place)
    feed = msgspec.msgpack.decode(stored, type=ChangeFeed)
    return _feed_without_progress(feed, feed.place)


def _schedule_without_progress(old: BackupSchedule, place: str) -> BackupSchedule:
    """RESUME chooses its next time.  Without a folder, it begins with a full backup: only the old cluster can add to the last one."""
    return BackupSchedule(
        old.name, old.owner_id, old.subject, old.database, place, old.recurring, old.full, due_ms=0, is_paused=True, key_file=old.key_file
    )


def _feed_without_progress(old: ChangeFeed, place: str) -> ChangeFeed:
    paused = _replace(old, place=place, state=FeedState.PAUSED, node_id=0, beat=MIN_TIMESTAMP, why="")
    return _replace(paused, resolved=MIN_TIMESTAMP, start=MIN_TIMESTAMP, progress=None, rows=0)


class DutiesRestore:
    """The part of one RESTORE CLUSTER that concerns the duties."""

    def __init__(self, saved: SavedDuties, services: Services) -> None:
        self._saved = saved
        self._services = services
        self.notices: list[Notice] = []

    async def configure_cluster(self) -> None:
        """Set the rules for all tables.  Call it after the commit, because nothing would undo it."""
        if (rules := self._saved.rules.get(CLUSTER_TABLE)) is not None:
            self.notices += await restore_rules(self._services, [(CLUSTER, rules)])

    async def job_rows(self, restores: Sequence[Restore], role_ids: Mapping[int, int]) -> dict[bytes, bytes | None]:
        """Return the rows of the schedules and changefeeds, by their keys.  role_ids: new ones by old ones.  Raises PortError."""
        txn = self._services.begin()
        schedules = self._schedules(await backup_schedules(txn), role_ids)
        feeds = self._feeds(restores, (to_milliseconds(await txn.read_timestamp()) + 1) * 1000)
        if schedules:
            names = ", ".join([quoted_name(each.name) for each in schedules])
            self._warn(f"these schedules are paused: {names}; RESUME SCHEDULE starts one with a full backup")
        if feeds:
            names = ", ".join([quoted_name(each.name) for each in feeds])
            self._warn(
                f"these changefeeds are paused: {names}; each begins again with all rows of its table, "
                "so give it an empty place with ALTER CHANGEFEED ... INTO before ALTER CHANGEFEED ... RESUME"
            )
        jobs: list[BackupSchedule | ChangeFeed] = [*schedules, *feeds]
        return {job.key: msgspec.msgpack.encode(job) for job in jobs}

    def _schedules(self, existing: Sequence[BackupSchedule], role_ids: Mapping[int, int]) -> list[BackupSchedule]:
        found = []
        for each in self._saved.schedules:
            directory = normal_directory(each.place)
            rivals = [other.name for other in existing if other.name == each.name or normal_directory(other.place) == directory]
            if rivals:
                why = f'schedule "{rivals[0]}" has its name or its directory'
            elif each.owner_id not in role_ids:
                why = "its owner was dropped"
            elif each.place in self._saved.hidden_places:
                why = _NO_SECRETS
            else:
                found.append(_replace(each, owner_id=role_ids[each.owner_id]))
                continue
            self._warn(f'schedule "{each.name}" was left out, because {why}; it was: {_schedule_text(each)}')
        return found

    def _feeds(self, restores: Sequence[Restore], now_us: int) -> list[ChangeFeed]:
        """now_us: a time at which the tables have their rows.  A feed begins with those, or with later ones if they are no longer kept."""
        tables = {old_id: (table, each.database) for each in restores for old_id, table in each.restored_tables.items()}
        found = []
        for feed in self._saved.feeds:
            if feed.table_id not in tables:
                self._warn(f'changefeed "{feed.name}" was left out, because its table was dropped')
                continue
            table, database = tables[feed.table_id]
            if feed.place in self._saved.hidden_places:
                was = f'it followed {table.name} in database "{database}" into {quoted_text(feed.place)}'
                self._warn(f'changefeed "{feed.name}" was left out, because {_NO_SECRETS}; {was}')
            else:
                found.append(_replace(feed, database_id=table.database_id, table_id=table.table_id, began_us=now_us))
        return found

    def _warn(self, text: str) -> None:
        self.notices.append(warning(text))


def omitted_duties(saved: SavedDuties, restore: Restore, *, has_rules: bool) -> list[Notice]:
    """Return a warning if tables that were taken from a backup of the cluster had changefeeds, or rules that were not restored."""
    tables = restore.restored_tables
    parts = [f'changefeed "{feed.name}"' for feed in saved.feeds if feed.table_id in tables]
    ruled = {table.name: saved.rules[old_id].rules for old_id, table in tables.items() if old_id in saved.rules and not has_rules}
    parts += [f"the rules of {name} ({rules_text(rules)})" for name, rules in ruled.items()]
    return [warning(f"only RESTORE CLUSTER brings back {', '.join(parts)}")] if parts else []


def _schedule_text(schedule: BackupSchedule) -> str:
    full = f" FULL BACKUP {quoted_text(schedule.full)}" if schedule.full else ""
    backup = f"BACKUP {schedule.subject} INTO {quoted_text(without_passwords(schedule.place))}"
    return f"CREATE SCHEDULE {quoted_name(schedule.name)} FOR {backup} RECURRING {quoted_text(schedule.recurring)}{full}{schedule.options}"
