"""A consumer that decodes pgoutput, checks its order, and applies it as a subscriber does."""

import struct
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from dsdb.env import Address
from dsdb.protocol.postgres.frames import Fields, message
from dsdb.sql.types.builtin.pg_lsn import lsn_number, lsn_text
from tests.session.postgres_client import COPY_DONE, Client, query, shown
from tests.sim.network import SimNetwork

Row = dict[str, str | None]


class RefusedError(Exception):
    """The node has answered with an error, or has disconnected.  The argument is the SQLSTATE."""


class Transaction(NamedTuple):
    """A transaction of the stream.  changes: as short texts."""

    position: int
    changes: list[str]


class _Relation(NamedTuple):
    name: str
    columns: list[str]
    key: list[str]


class Connection(Client):
    """A session at a simulated node."""

    async def rows(self, text: str) -> list[str]:
        """Run statements, and return their rows.  Raises RefusedError."""
        answers = await self.ask(query(text))
        if errors := [each for each in answers if each[0] == "E"] or ["E 08006"] * (not answers or answers[-1][0] != "Z"):
            raise RefusedError(errors[0].split()[1])
        return [each[2:] for each in answers if each[0] == "D"]

    async def position(self) -> int:
        """Return the present position."""
        return lsn_number((await self.rows("SELECT pg_current_wal_lsn()"))[0])


async def connect(network: SimNetwork, address: Address, **settings: str) -> Connection:
    """Open a session, by default as root."""
    connection = Connection(await network.host("client").connect(address))
    await connection.open(**{"user": "root", **settings})
    return connection


class Consumer:
    """Keeps a copy of the published tables.  unique: by table, the columns that it keeps unique after each change."""

    def __init__(self, unique: Mapping[str, Sequence[str]] | None = None) -> None:
        self.tables: dict[str, list[Row]] = {}
        self.position = 0
        """It has all transactions below this."""
        self._unique = unique or {}

    async def start(self, connection: Connection, slot: str, options: str = "publication_names 'p'") -> None:
        """Begin or continue the stream.  Raises RefusedError."""
        self._connection, self._relations, self._begun = connection, dict[int, _Relation](), 0
        command = f"START_REPLICATION SLOT {slot} LOGICAL {lsn_text(self.position)} (proto_version '1', {options})"
        answers = await connection.ask(query(command), until="WZ")
        if answers != ["W"]:
            raise RefusedError(answers[0].split()[1] if answers else "08006")

    async def stop(self) -> None:
        """End the stream, as PostgreSQL's subscriber does."""
        await self._connection.stream.send_all(COPY_DONE)
        answers = []
        while (heard := await self._connection.next()) is not None and heard[0] != ord("Z"):
            answers += [] if heard[0] == ord("d") else [shown(*heard)]
        assert answers == ["c", "C COPY 0", "C START_REPLICATION"]

    async def until(self, position: int) -> list[list[str]]:
        """Apply all transactions below a position, and return their changes.  Raises RefusedError."""
        found = []
        while self.position < position:
            if (transaction := await self.next()) is not None:
                found.append(transaction.changes)
        return found

    async def next(self) -> Transaction | None:
        """Apply and confirm the next transaction, or a keepalive between transactions.  Raises RefusedError."""
        payloads: list[bytes] = []
        while not payloads or payloads[-1][:1] != b"C":
            heard = await self._connection.next()
            if heard is None or heard[0] != ord("d"):
                raise RefusedError("08006" if heard is None else shown(*heard).split()[1])
            kind, position = struct.unpack_from(">cQ", heard[1])
            assert position >= self.position, f"a position has gone back by {self.position - position}"
            if kind == b"w":
                payloads.append(heard[1][25:])
            elif payloads:
                assert position <= struct.unpack_from(">xQ", payloads[0])[0], "a keepalive has passed an unfinished transaction"
            else:
                await self.confirm(position)
                return None
        (begun,), (committed, end) = struct.unpack_from(">xQ", payloads[0]), struct.unpack_from(">xxQQ", payloads[-1])
        assert (payloads[0][:1], begun, end) == (b"B", committed, position)
        assert self.position <= committed < end
        changes = list(filter(None, [self._apply(chr(payload[0]), Fields(payload[1:])) for payload in payloads[1:-1]]))
        await self.confirm(end)
        return Transaction(committed, changes)

    async def confirm(self, position: int) -> None:
        """Send a standby status update."""
        self.position = position
        await self._connection.stream.send_all(message(b"d", struct.pack(">cQQQq?", b"r", position, position, position, 0, False)))

    def _apply(self, kind: str, fields: Fields) -> str | None:
        if kind == "O":
            position = int.from_bytes(fields.take(8))
            return f"origin {fields.text()} {position}"
        if kind == "Y":
            fields.take(4)
            return f"type {fields.text()}.{fields.text()}"
        if kind == "T":
            count, restarts = fields.int32(), fields.take(1) == b"\2"
            names = [self._relations[fields.int32()].name for _ in range(count)]
            self.tables |= {name: [] for name in names}
            return f"truncate {' '.join(names)}{' restart' * restarts}"
        oid = fields.int32()
        if kind == "R":
            _, name, identity = fields.text(), fields.text(), fields.take(1).decode()
            columns = [(fields.take(1) == b"\1", fields.text(), fields.take(8)) for _ in range(fields.count())]
            self._relations[oid] = _Relation(name, [each[1] for each in columns], [each[1] for each in columns if each[0]])
            return f"relation {name} {identity} {' '.join(['*' * is_key + column for is_key, column, _ in columns])}"
        return self._change(kind, self._relations[oid], fields)

    def _change(self, kind: str, relation: _Relation, fields: Fields) -> str:
        mark = fields.take(1)
        first = _row(relation, fields)
        new = None if kind == "D" else first if mark == b"N" else fields.take(1) and _row(relation, fields)
        rows = self.tables.setdefault(relation.name, [])
        if kind != "I":
            found = [row for row in rows if all(row.get(column) == first[column] for column in relation.key)]
            assert found, f"{relation.name} has no row {first}"
            rows.remove(found[0])
        if new:
            for column in self._unique.get(relation.name, ()):
                assert new[column] is None or all(row[column] != new[column] for row in rows), f"{new} is a duplicate"
            rows.append(new)
        texts = [",".join([value or "" for value in row.values()]) for row in ([first] if mark != b"N" else []) + ([new] if new else [])]
        return f"{ {'I': 'insert', 'U': 'update', 'D': 'delete'}[kind] } {relation.name} {' > '.join(texts)}"

    def copy_of(self, table: str) -> list[str]:
        """Return the rows of a table as `Connection.rows` does, sorted."""
        return sorted([" ".join([value or "NULL" for value in row.values()]) for row in self.tables.get(table, [])])


def _row(relation: _Relation, fields: Fields) -> Row:
    assert fields.count() == len(relation.columns)
    return {column: None if fields.take(1) == b"n" else (fields.value() or b"").decode() for column in relation.columns}
