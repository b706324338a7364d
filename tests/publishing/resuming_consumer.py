"""A consumer that passes on single changes, and continues within a transaction by the rules of Debezium 3.6.

stores   the position of its last message, and the end of its last whole transaction, which is all that it confirms
search   streams from the former until it meets that position, and takes the next other one;
         or until a Commit lies above the latter, and takes that transaction's Begin
resume   streams again, and skips all messages before the position that it took
"""

import struct
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing

import trio

from dsdb.protocol.postgres.frames import message
from dsdb.sql.types.builtin.pg_lsn import lsn_number, lsn_text
from tests.publishing.consumer import Connection, RefusedError
from tests.session.postgres_client import query, shown


class ResumingConsumer:
    """Follows a slot.  connect: opens a replication connection to any node."""

    def __init__(self, connect: Callable[[], Awaitable[Connection]], slot: str, publication: str) -> None:
        self._connect, self._slot, self._publication = connect, slot, publication
        self.changes: list[tuple[int, bytes]] = []
        """The rows that it has passed on, as messages with their positions."""
        self.stored = self.committed = 0
        self.reached = 0
        """The last keepalive after a resumption."""
        self.on_message: Callable[[], object] = lambda: None

    async def follow(self, changes: float = float("inf"), until: float = float("inf")) -> None:
        """Resume, and stop after some changes or at a position.  Raises RefusedError."""
        start, seen = await self._search(until) if self.stored else (None, set())
        if self.stored and start is None:
            return
        goal = len(self.changes) + changes
        async with aclosing(self._messages()) as messages:
            async for position, data in messages:
                if start is not None and position != start:
                    assert not data or position in seen, "the replay has a position that the search has not met"
                    continue
                if not data:
                    self.reached = position
                elif data[:1] in b"BCIUD":
                    start, self.stored = None, position
                    if data[:1] == b"C":
                        self.committed = position
                        status = struct.pack(">cQQQq?", b"r", position, position, position, 0, False)
                        await self._connection.stream.send_all(message(b"d", status))
                    elif data[:1] != b"B":
                        self.changes.append((position, data))
                if len(self.changes) >= goal or self.reached >= until:
                    return

    async def _search(self, until: float) -> tuple[int | None, set[int]]:
        seen, begun, is_next = set[int](), None, False
        async with aclosing(self._messages()) as messages:
            async for position, data in messages:
                if not data:
                    if position >= until:
                        break
                elif data[:1] in b"BCIUD":
                    seen.add(position)
                    if not self.committed or (is_next and position != self.stored):
                        return position, seen
                    is_next |= position == self.stored
                    begun = position if data[:1] == b"B" else begun
                    if data[:1] == b"C" and position > self.committed:
                        return begun, seen
        return None, seen

    async def _messages(self) -> AsyncIterator[tuple[int, bytes]]:
        """Yield the messages from the stored position on.  A keepalive has no data.  Truncations are left out, as by default."""
        connection = self._connection = await self._connect()
        try:
            [restart] = await connection.rows(f"SELECT restart_lsn FROM pg_replication_slots WHERE slot_name = '{self._slot}'")
            assert not self.stored or lsn_number(restart) <= self.stored, "the slot seems to have passed the stored position"
            options = f"proto_version '1', publication_names '{self._publication}'"
            command = f"START_REPLICATION SLOT {self._slot} LOGICAL {lsn_text(self.stored)} ({options})"
            answers = await connection.ask(query(command), until="WZ")
            if answers != ["W"]:
                raise RefusedError(answers[0].split()[1] if answers else "08006")
            while (heard := await connection.next()) is not None and heard[0] == ord("d"):
                self.on_message()
                if (data := heard[1][25:] if heard[1][:1] == b"w" else b"")[:1] not in (b"T", b"Y"):
                    yield struct.unpack_from(">xQ", heard[1])[0], data
            raise RefusedError("08006" if heard is None else shown(*heard).split()[1])
        finally:
            await trio.aclose_forcefully(connection.stream)

    @property
    def inserted(self) -> list[int]:
        """The first values of the rows that were inserted, which are numbers."""
        return [int(data[13 : 13 + int.from_bytes(data[9:13])]) for _, data in self.changes if data[:1] == b"I"]
