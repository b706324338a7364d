"""A connection with `replication=database`: it runs the commands of logical replication, and SQL as any other connection does.

Not here: the commands' grammar (`dsdb.protocol.postgres.replication_commands`), and the streaming itself (`wal_sender`).
"""

from typing import assert_never

import trio

from dsdb.protocol.postgres.frames import MessageReader
from dsdb.protocol.postgres.messages import Query, command_complete
from dsdb.protocol.postgres.replication_commands import (
    AlterSlot,
    CreateSlot,
    DropSlot,
    IdentifySystem,
    ReplicationCommand,
    StartReplication,
    parse_replication_command,
)
from dsdb.publishing import CommitStream, VersionsGoneError
from dsdb.session.postgres.connection import QUERY, PostgresConnection
from dsdb.session.postgres.wal_sender import WalSender
from dsdb.session.session import Session
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.errors import ActiveTransactionError, CannotConnectNowError, InvalidParameterError, NoActiveTransactionError
from dsdb.sql.ports.transaction_status import TransactionStatus
from dsdb.sql.ports.transactions import PortError
from dsdb.sql.replication.slots import Slots, lost_slot
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.commands.exported_snapshots import check_may_import, read_snapshot, snapshot_name
from dsdb.sql.session.context.execution import StatementServices
from dsdb.sql.session.state.result import Result
from dsdb.sql.statements.transactions.session_transaction import failed_transaction
from dsdb.sql.types.builtin.pg_lsn import lsn_text
from dsdb.sql.types.sql_type import INT, TEXT
from dsdb.storage.timestamp import Timestamp, after, before

_SYSTEM_COLUMNS = (
    ResultColumn("systemid", TEXT),
    ResultColumn("timeline", INT),
    ResultColumn("xlogpos", TEXT),
    ResultColumn("dbname", TEXT),
)
_SLOT_COLUMNS = tuple([ResultColumn(name, TEXT) for name in ("slot_name", "consistent_point", "snapshot_name", "output_plugin")])


class ReplicationConnection(PostgresConnection):
    """A replication connection, after its Startup."""

    def __init__(self, stream: trio.abc.Stream, session: Session, reader: MessageReader, node: StatementServices) -> None:
        super().__init__(stream, session, reader)
        self._services = node

    async def _query(self, message: Query) -> None:
        command = parse_replication_command(message.text)
        if command is None:
            return await super()._query(message)
        self.session.begin_statement(QUERY, message.text)
        if self._state.status is TransactionStatus.FAILED:
            raise failed_transaction()
        try:
            result = await self._run(command, await load_catalog(self._services.begin(), self._services.catalogs.newest))
        except PortError as error:
            raise CannotConnectNowError(f"the replication slots cannot be reached now: {error}") from error
        finally:
            await self._state.locks.settle()
        self.queue(command_complete(await self._answer(result, (False,))))
        return None

    async def _run(self, command: ReplicationCommand, catalog: Catalog) -> Result:
        slots = Slots(self._services, self._state, catalog)
        match command:
            case IdentifySystem():
                position = lsn_text(await self._services.begin().read_timestamp())
                row = (str(self._services.cluster.system_id), 1, position, self._state.database)
                return Result("IDENTIFY_SYSTEM", _SYSTEM_COLUMNS, [row])
            case CreateSlot():
                return await self._create(command, slots)
            case AlterSlot():
                await slots.alter(command.name, command.is_two_phase)
                return Result("ALTER_REPLICATION_SLOT")
            case DropSlot():
                await slots.drop(command.name, waits=command.waits)
                return Result("DROP_REPLICATION_SLOT")
            case StartReplication():
                await self._stream(command, slots, catalog)
                # PostgreSQL completes both the copy and the command, and its subscriber reads both.
                self.queue(command_complete("COPY 0"))
                return Result("START_REPLICATION")
            case _:
                assert_never(command)

    async def _create(self, command: CreateSlot, slots: Slots) -> Result:
        transaction, exports = self._state.transaction, command.snapshot == "export"
        if exports and transaction is not None:
            raise ActiveTransactionError("CREATE_REPLICATION_SLOT ... (SNAPSHOT 'export') must not be called inside a transaction")
        if command.snapshot == "use":
            if transaction is None:
                raise NoActiveTransactionError("CREATE_REPLICATION_SLOT ... (SNAPSHOT 'use') must be called inside a transaction")
            check_may_import("CREATE_REPLICATION_SLOT ... (SNAPSHOT 'use')", self._state, transaction)
        slot = await slots.create(
            command.name, command.plugin, is_temporary=command.is_temporary, is_two_phase=command.is_two_phase, exports=exports
        )
        if command.snapshot == "use" and transaction is not None:
            await read_snapshot(before(slot.position), self._state, transaction, self._services)
        row = (slot.name, lsn_text(slot.position), slot.snapshot and snapshot_name(slot.snapshot), command.plugin)
        return Result("CREATE_REPLICATION_SLOT", _SLOT_COLUMNS, [row])

    async def _stream(self, command: StartReplication, slots: Slots, catalog: Catalog) -> None:
        if self._state.transaction is not None:
            raise ActiveTransactionError("START_REPLICATION must not be called inside a transaction")
        async with slots.using(command.slot) as slot:
            if command.position > (present := after(await self._services.begin().read_timestamp())):
                message = f"the requested starting point {lsn_text(command.position)} is ahead of the present one, {lsn_text(present)}"
                raise InvalidParameterError(message, hint="The position may be that of another cluster.")
            position = max(slot.position, Timestamp(command.position))
            stream = CommitStream(self._services, slots.database_id, command, self._state.settings, position)
            try:
                await stream.open(catalog)
            except VersionsGoneError as error:
                await slots.mark_lost(slot.name)
                raise lost_slot(slot.name) from error
            await WalSender(self, self._services, slots, slot, stream, position).run()
