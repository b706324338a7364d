"""Runs CREATE, ALTER and DROP SUBSCRIPTION: they ask the source, and write the subscription's rows.  `dsdb.jobs.subscriptions` runs it.

Invariants:
- No transaction is open while a statement waits for the source, and a conflict repeats nothing there.
- When ALTER or DROP returns, no run commits under the old definition, because they raise the epoch.
- A slot that CREATE has made is dropped again if the statement is known to have failed.
"""

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress

import trio
from msgspec.structs import replace

from dsdb.sql.bind.context.session import current_database, names_of
from dsdb.sql.catalog.jobs.subscriptions import (
    Origin,
    Progress,
    Report,
    SubscribedTable,
    Subscription,
    delete_rows,
    put_origin,
    put_row,
    read_progress,
    subscriptions,
)
from dsdb.sql.catalog.node_lease import retried
from dsdb.sql.ddl.core.checks import PRESENT_USER
from dsdb.sql.errors import (
    DuplicateObjectError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidNameError,
    InvalidObjectDefinitionError,
    InvalidParameterError,
    InvalidTextError,
    NameTooLongError,
    ObjectNotInStateError,
    SqlError,
    SqlSyntaxError,
    UndefinedObjectError,
    UnknownOutcomeError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.transfer.subscriptions import SubscriptionStatement
from dsdb.sql.ports.publishers import Publisher, SourceError
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.session.commands.administration import check_superuser
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.builtin.pg_lsn import lsn_number, lsn_text
from dsdb.sql.types.sql_type import BOOL
from dsdb.sql.types.text_format import parse_text

UNDO_S = 5.0
"""Time limit for dropping the slot of a CREATE that has failed."""
_FIXED = {
    "binary": (False, "Values travel as text, which also allows other types on the two sides."),
    "failover": (False, "Create the slot yourself, and give create_slot = false."),
    "run_as_owner": (True, "Changes are applied as the owner of the subscription."),
    "streaming": (False, "A transaction of any size is sent when it has committed."),
    "two_phase": (False, "A prepared transaction is sent when it has committed."),
}
"""Options of which only one value is possible, with the hint for the other."""
STORED_OPTIONS = ("slot_name", "synchronous_commit", "disable_on_error", "origin", "password_required", *_FIXED)
"""Those that ALTER … SET takes.  password_required concerns only owners that are no superusers, of which there are none."""
CREATE_OPTIONS = (*STORED_OPTIONS, "connect", "enabled", "create_slot", "copy_data")
_COMMIT_LEVELS = ("local", "remote_write", "remote_apply", "on", "off", "true", "false")
_SLOT_CHARS_MAX = 63


class SubscriptionPlan:
    """A planned statement about a subscription, which uses transactions of its own."""

    is_writing = False
    is_reading = False

    def __init__(self, statement: SubscriptionStatement) -> None:
        self._statement = statement

    async def run(self, execution: Execution) -> Result:
        """Run the statement, without holding up changes of the catalogue.  Raises SqlErrors."""
        check_superuser(execution.access, "administer subscriptions, which use the files and the network of nodes")
        await execution.check_and_release_catalog()
        command = _Command(self._statement, execution)
        await {"CREATE": command.create, "ALTER": command.alter, "DROP": command.drop}[self._statement.verb]()
        execution.services.subscriptions_altered.set()
        return Result(self._statement.tag)


class _Command:
    """One run of a statement."""

    def __init__(self, statement: SubscriptionStatement, execution: Execution) -> None:
        if execution.services.publishers is None:
            raise FeatureNotSupportedError("this node cannot connect to other servers")
        self._statement, self._options, self._execution = statement, statement.options, execution
        self._services, self._publishers = execution.services, execution.services.publishers
        self._database_id = current_database(execution.catalog, execution.session).database_id

    async def create(self) -> None:
        statement, options, now_us = self._statement, self._options, self._services.now()
        check_known(options, CREATE_OPTIONS)
        check_creation(options)
        connects = is_on(options, "connect")
        creates_slot, copies = is_on(options, "create_slot", default=connects), is_on(options, "copy_data", default=connects)
        await self._check_free(self._services.begin(), statement.name)
        row = Subscription(
            subscription_id=await self._services.catalogs.take_id(),
            database_id=self._database_id,
            name=statement.name,
            owner_id=self._execution.access.role.role_id,
            conninfo=statement.text,
            shown_conninfo=await self._publishers.without_passwords(statement.text),
            publications=_distinct(statement.publications),
            slot_name=statement.name,
            began_us=now_us,
            is_enabled=is_on(options, "enabled", default=connects),
            report=Report(current_us=now_us),
        )
        row = configured(row, options)
        if not connects:
            self._warn("the subscription has no tables yet: add them with ALTER SUBSCRIPTION ... REFRESH PUBLICATION")
            await self._insert(row, (), Origin())
            return
        async with self._publishers.connect(row.conninfo, row.name) as publisher:
            row = replace(row, refreshed_lsn=await publisher.log_end())
            tables = await self._published(publisher, row, copies=copies)
            if not creates_slot or row.slot_name is None:
                await self._insert(row, tables, Origin())
                return
            lsn = await publisher.create_slot(row.slot_name)
            try:
                await self._insert(row, tables, Origin(lsn=lsn, at_us=now_us, has_new_slot=False))
            except BaseException as error:
                if not isinstance(error, UnknownOutcomeError) and not self._execution.session.has_committed:
                    with trio.move_on_after(UNDO_S, shield=True), suppress(SourceError):
                        await publisher.drop_slot(row.slot_name)
                raise
        self._execution.attempt.notices.append(Notice(f'created replication slot "{row.slot_name}" on publisher'))

    async def _insert(self, row: Subscription, tables: Sequence[SubscribedTable], origin: Origin) -> None:
        async def insert() -> None:
            txn = self._services.begin()
            await self._check_free(txn, row.name)
            put_row(txn, row)
            for each in tables:
                put_row(txn, each)
            put_origin(txn, row.subscription_id, origin)
            await self._commit(txn)

        await retried(insert)

    async def alter(self) -> None:
        statement, options = self._statement, self._options
        match statement.action:
            case "ENABLE":
                await self._change(_enabled)
            case "DISABLE":
                await self._change(lambda found: replace(found.subscription, is_enabled=False))
            case "CONNECTION":
                shown = await self._publishers.without_passwords(statement.text)
                await self._change(lambda found: replace(found.subscription, conninfo=statement.text, shown_conninfo=shown))
            case "SET":
                check_known(options, STORED_OPTIONS)
                await self._change(lambda found: configured(found.subscription, options))
            case "SKIP":
                check_known(options, ("lsn",))
                await self._change(lambda found: _skipping(found, options["lsn"]))
            case "OWNER":
                await self._change(lambda found: replace(found.subscription, owner_id=self._owner_id(statement.text)))
            case "RENAME":
                await self._change(lambda found: replace(found.subscription, name=statement.text))
            case _:
                await self._change_publications()

    async def _change_publications(self) -> None:
        statement = self._statement
        check_known(self._options, ("copy_data",) if statement.action == "REFRESH PUBLICATION" else ("copy_data", "refresh"))
        copies, row = is_on(self._options, "copy_data"), await self._find(self._services.begin())
        row = replace(row, publications=_publications_after(statement, row))
        tables = None
        if is_on(self._options, "refresh"):
            async with self._publishers.connect(row.conninfo, row.name) as publisher:
                row = replace(row, refreshed_lsn=await publisher.log_end())
                tables = await self._published(publisher, row, copies=copies)

        def changed(found: Progress) -> Subscription:
            publications = _publications_after(statement, found.subscription)
            if (found.subscription.subscription_id, publications) != (row.subscription_id, row.publications):
                raise ObjectNotInStateError(f'subscription "{row.name}" was altered meanwhile', hint="Run the statement again.")
            return replace(found.subscription, publications=publications, refreshed_lsn=row.refreshed_lsn)

        await self._change(changed, tables)

    async def _change(self, changed: Callable[[Progress], Subscription], tables: Sequence[SubscribedTable] | None = None) -> None:
        """Store another definition, and end the present run.  tables: all that it has from now on; None if they stay."""

        async def change() -> None:
            txn = self._services.begin()
            found = await read_progress(txn, await self._find(txn))
            row, origin = changed(found), found.origin
            if self._statement.action == "RENAME":
                await self._check_free(txn, row.name)
            # The next run starts without waiting, and finds out whether a failure remains.
            put_row(txn, replace(row, node_id=0, why="", is_failed=False))
            has_new_slot = origin.has_new_slot or "slot_name" in self._options
            put_origin(txn, row.subscription_id, replace(origin, epoch=origin.epoch + 1, has_new_slot=has_new_slot))
            if tables is not None:
                _replace_tables(txn, found.tables, tables)
            await self._commit(txn)

        await retried(change)

    async def drop(self) -> None:
        try:
            row = await self._find(self._services.begin())
        except UndefinedObjectError as error:
            if not self._statement.if_exists:
                raise
            self._execution.attempt.notices.append(Notice(f"{error.message}, skipping"))
            return
        if row.slot_name is not None:
            await self._drop_slot(row, row.slot_name)

        async def delete() -> None:
            txn = self._services.begin()
            delete_rows(txn, await read_progress(txn, await self._find(txn)))
            await self._commit(txn)

        await retried(delete)

    async def _drop_slot(self, row: Subscription, slot_name: str) -> None:
        try:
            async with self._publishers.connect(row.conninfo, row.name) as publisher:
                # Its run must let go of the slot.
                await self._change(lambda found: replace(found.subscription, is_enabled=False))
                existed = await publisher.drop_slot(slot_name)
        except (SourceError, FeatureNotSupportedError) as error:
            name = quoted_name(row.name)
            error.message = f'could not drop replication slot "{slot_name}": {error.message}'
            error.hint = (
                f"If the source is gone, run ALTER SUBSCRIPTION {name} DISABLE and ALTER SUBSCRIPTION {name} SET (slot_name = NONE), "
                "and drop the subscription again. If it returns, its slot keeps its log until you call pg_drop_replication_slot() there."
            )
            raise
        done = f'dropped replication slot "{slot_name}" on publisher' if existed else f'the publisher has no slot "{slot_name}"'
        self._execution.attempt.notices.append(Notice(done))

    async def _published(self, publisher: Publisher, row: Subscription, *, copies: bool) -> list[SubscribedTable]:
        """Find the table of each one that the publications have."""
        existing = await publisher.publications()
        for name in row.publications:
            if name not in existing:
                self._warn(f'publication "{name}" does not exist on the publisher')
        names, found = names_of(self._execution.catalog, self._execution.session), []
        for each in await publisher.tables(row.publications):
            try:
                table = names.changed_table((each.schema, each.name))
            except SqlError as error:
                error.hint = "Create the published tables here first: a subscription copies rows, and no definitions."
                raise
            if table.is_view or table.is_materialized:
                raise WrongObjectTypeError(f'cannot use relation "{each.schema}.{each.name}" as logical replication target')
            found.append(SubscribedTable(row.subscription_id, table.table_id, each.oid, each.schema, each.name, needs_copy=copies))
        return found

    async def _named(self, txn: Transaction, name: str) -> Subscription | None:
        return next((each for each in await subscriptions(txn) if (each.database_id, each.name) == (self._database_id, name)), None)

    async def _find(self, txn: Transaction) -> Subscription:
        found = await self._named(txn, self._statement.name)
        if found is None:
            raise UndefinedObjectError(f'subscription "{self._statement.name}" does not exist')
        return found

    async def _check_free(self, txn: Transaction, name: str) -> None:
        if await self._named(txn, name) is not None:
            raise DuplicateObjectError(f'subscription "{name}" already exists')

    async def _commit(self, txn: Transaction) -> None:
        # A statement that is cancelled must still know whether it has taken effect.
        with trio.CancelScope(shield=True):
            await txn.commit()
        self._execution.session.note_commit()

    def _owner_id(self, name: str) -> int:
        execution = self._execution
        is_own = name in (*PRESENT_USER, execution.session.current_user)
        role = execution.access.role if is_own else execution.catalog.role(name)
        if role is None:
            raise UndefinedObjectError(f'role "{name}" does not exist')
        if not role.is_superuser:
            message = f'permission denied to change owner of subscription "{self._statement.name}"'
            raise InsufficientPrivilegeError(message, hint="Only a superuser can own one.")
        return role.role_id

    def _warn(self, message: str) -> None:
        self._execution.attempt.notices.append(Notice(message, "01000", "WARNING"))


def _enabled(found: Progress) -> Subscription:
    if found.subscription.slot_name is None:
        raise ObjectNotInStateError("cannot enable subscription that does not have a slot name")
    return replace(found.subscription, is_enabled=True)


def _skipping(found: Progress, text: str) -> Subscription:
    if text == "none":
        return replace(found.subscription, skip_lsn=0)
    lsn = lsn_number(text)
    if not lsn:
        raise InvalidParameterError(f"invalid WAL location (LSN): {text}")
    if lsn < found.origin.lsn:
        raise InvalidParameterError(f"skip WAL location (LSN {text}) must be greater than origin LSN {lsn_text(found.origin.lsn)}")
    return replace(found.subscription, skip_lsn=lsn)


def _distinct(names: Sequence[str]) -> tuple[str, ...]:
    for at, name in enumerate(names):
        if name in names[:at]:
            raise DuplicateObjectError(f'publication name "{name}" used more than once')
    return tuple(names)


def _publications_after(statement: SubscriptionStatement, row: Subscription) -> tuple[str, ...]:
    named = _distinct(statement.publications)
    if statement.action in ("SET PUBLICATION", "REFRESH PUBLICATION"):
        return named or row.publications
    is_added = statement.action == "ADD PUBLICATION"
    for name in named:
        if is_added and name in row.publications:
            raise DuplicateObjectError(f'publication "{name}" is already in subscription "{row.name}"')
        if not is_added and name not in row.publications:
            raise InvalidObjectDefinitionError(f'publication "{name}" is not in subscription "{row.name}"')
    left = (*row.publications, *named) if is_added else tuple([name for name in row.publications if name not in named])
    if not left:
        raise InvalidObjectDefinitionError("cannot drop all the publications from a subscription")
    return left


def _replace_tables(txn: Transaction, olds: Sequence[SubscribedTable], news: Sequence[SubscribedTable]) -> None:
    """Store another list of tables.  Those that stay keep their copy, and accept the columns that come next."""
    known = {each.table_id: each for each in olds}
    for new in news:
        old = known.pop(new.table_id, None)
        if old is not None and old.source_oid != new.source_oid and new.needs_copy and not old.needs_copy:
            raise ObjectNotInStateError(
                f'table "{new.schema}.{new.name}" has been replaced at the source, and still has the rows of the former one here',
                hint="Drop and create it here, so that it is copied again. To keep its rows, refresh WITH (copy_data = false).",
            )
        put_row(txn, new if old is None else replace(new, needs_copy=old.needs_copy, lsn=old.lsn, rows=old.rows))
    for old in known.values():
        txn.delete(old.key)


def check_known(options: Mapping[str, str], known: Collection[str]) -> None:
    """Raise SqlSyntaxError for an option that a statement does not take."""
    for name in options:
        if name not in known:
            raise SqlSyntaxError(f'unrecognized subscription parameter: "{name}"')


def is_on(options: Mapping[str, str], name: str, *, default: bool = True) -> bool:
    """Return the value of a Boolean option.  Raises SqlSyntaxError."""
    try:
        return bool(parse_text(options[name], BOOL)) if name in options else default
    except InvalidTextError:
        raise SqlSyntaxError(f"{name} requires a Boolean value") from None


def check_creation(options: Mapping[str, str]) -> None:
    """Raise SqlSyntaxError if the options of CREATE contradict each other."""
    connects = is_on(options, "connect")
    for name in () if connects else ("enabled", "create_slot", "copy_data"):
        if is_on(options, name, default=False):
            raise SqlSyntaxError(f"connect = false and {name} = true are mutually exclusive options")
    for name in ("enabled", "create_slot") if options.get("slot_name") == "none" else ():
        if is_on(options, name, default=False):
            raise SqlSyntaxError(f"slot_name = NONE and {name} = true are mutually exclusive options")
        if is_on(options, name, default=connects):
            raise SqlSyntaxError(f"subscription with slot_name = NONE must also set {name} = false")


def configured(row: Subscription, options: Mapping[str, str]) -> Subscription:
    """Return a subscription with the STORED_OPTIONS among some.  Raises SqlErrors."""
    for name, (value, hint) in _FIXED.items():
        # That is the default of PostgreSQL 18, which its dumps name.  The same rows arrive without it.
        if name in options and (name, options[name].lower()) != ("streaming", "parallel") and is_on(options, name) != value:
            raise FeatureNotSupportedError(f"a subscription with {name} = {options[name]} is not supported", hint=hint)
    is_on(options, "password_required")
    origin = options.get("origin", "any" if row.takes_any_origin else "none").lower()
    if origin not in ("any", "none"):
        raise InvalidParameterError(f'unrecognized origin value: "{origin}"', hint="Give any or none.")
    level = options.get("synchronous_commit", row.synchronous_commit)
    if level.lower() not in _COMMIT_LEVELS:
        raise InvalidParameterError(f'invalid value for parameter "synchronous_commit": "{level}"')
    slot_name = None if options.get("slot_name") == "none" else options.get("slot_name", row.slot_name)
    if slot_name is not None:
        _check_slot_name(slot_name)
    elif row.is_enabled:
        raise ObjectNotInStateError("cannot set slot_name = NONE for enabled subscription", hint="Disable the subscription first.")
    disables = is_on(options, "disable_on_error", default=row.disables_on_error)
    return replace(row, slot_name=slot_name, takes_any_origin=origin == "any", synchronous_commit=level, disables_on_error=disables)


def _check_slot_name(name: str) -> None:
    if len(name) > _SLOT_CHARS_MAX:
        raise NameTooLongError(f'replication slot name "{name}" is too long')
    if not re.fullmatch(r"[a-z0-9_]+", name):
        hint = "Give a slot_name of lower case letters, digits and underscores."
        raise InvalidNameError(f'replication slot name "{name}" {"contains invalid character" if name else "is too short"}', hint=hint)
