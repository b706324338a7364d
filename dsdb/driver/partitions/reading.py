"""Asks for the partitions of a query, and reads one at the node that has its rows.

    EXPLAIN (PARTITIONS) query ─▶ descriptors ─▶ any process: connect ▸ ask for the partition's node ▸ connect there ▸ READ PARTITION

Invariants:
- A descriptor has no user, password, role or address.  The reader brings these, and its own cluster names the node.
- A read has a session of its own, with the reader's role and settings.  Only `SHARED_SETTINGS` come from the descriptor.
- A failed read is repeated, and skips the rows that it has passed on.  That needs the order of a key, so other rows are held back.
"""

import copy
import json
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import Any, Protocol, TypeAlias

import msgspec
import pyarrow as pa
from msgspec.structs import replace

from dsdb.driver.adapt import DumpedValue
from dsdb.driver.giving import dump_given
from dsdb.driver.io import BLOCKING, Io
from dsdb.driver.passwords import Password
from dsdb.driver.results import Answer, Inline, Streamed, inline_batch, loaded_rows
from dsdb.driver.statement_text import first_word, has_several
from dsdb.driver.target import Target
from dsdb.errors import DatabaseError, Error, error_of
from dsdb.files.client_columns import for_clients
from dsdb.protocol.messages import Batch, Column, Complete, Schema
from dsdb.sql.parse.session.result_partitions import SHARED_SETTINGS, parse_token
from dsdb.sql.rows.result_columns import ResultColumn, rows_of_batch
from dsdb.sql.text.dialects import follows_dialect
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.text.scanner import masked
from dsdb.sql.types.sql_type import BOOL

RETRY_S, PAUSE_S = 30.0, 0.25
"""A read is repeated for so long after its first failure, with such pauses.  Other nodes take over within seconds."""
CONNECT_S = 2.0
"""Time limit for connecting to the node of a partition.  It is short, because any other will do."""
HELD_BYTES = 256 << 20
"""So much of a partition without the order of a key is received before any of it is passed on."""
COMPARED_ROWS = 1024
"""A repeated read compares up to so many of the last rows that it skips, because a policy or a view may have changed."""
_TRANSIENT = ("08001", "08004", "08006", "40", "53000", "53300", "57P")
_IDENTITY = {"session_authorization": 1, "role": 2}
"""These settings come last, because they may give up the right to set others."""


class Session(Protocol):
    """The members of a connection that partitions use."""

    @property
    def database(self) -> str:
        """Name of the session's database."""

    @property
    def node_id(self) -> int:
        """Id of its node."""

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open."""

    def run_statement(self, sql: str, parameters: Sequence[Any]) -> Answer:
        """Run a statement."""

    def close(self) -> None:
        """Close the session."""


Connect: TypeAlias = Callable[[Target, None, Io], Session]


class Descriptor(msgspec.Struct, frozen=True, kw_only=True):
    """A partition.  token, node_id: from EXPLAIN; parameters: types and values as on the wire; columns: of the result."""

    cluster_id: int
    database: str
    token: str
    node_id: int | None = None
    query: str
    parameters: list[tuple[int, Any]]
    settings: dict[str, str]
    columns: tuple[Column, ...]


def decode_descriptor(partition: bytes) -> Descriptor:
    """Decode a descriptor.  Raises DataError."""
    try:
        return msgspec.msgpack.decode(partition, type=Descriptor)
    except TypeError, ValueError, msgspec.DecodeError:
        raise error_of("22023", "invalid descriptor of a partition", hint="Give one item of adbc_execute_partitions()[0].") from None


class Reader:
    """The login, role and settings with which partitions are read.  sends_password: a pickled copy has the password."""

    def __init__(self, connect: Connect, target: Target, settings: Mapping[str, str], *, sends_password: bool = False) -> None:
        self._connect = connect
        self._unreachable: set[tuple[str, int]] = set()
        dialect = {"dialect": "postgresql"} if "dialect" in settings else {}
        self._target = replace(
            target, autocommit=True, options=target.options | dialect, row_factory=None, known_nodes=copy.copy(target.known_nodes)
        )
        self._settings = {**settings, **dialect}
        self._sends_password = sends_password

    def __getstate__(self) -> dict[str, Any]:
        password = self._target.password if self._sends_password else Password()
        return vars(self) | {"_target": replace(self._target, password=password, owner_token=Password())}

    def result(self, partition: Descriptor, io: Io) -> Inline | Streamed:
        """Begin to read all columns.  The connection closes when the result is deleted.  Raises Error."""
        return _Read(partial(self._open, partition, None, "", io), partition, HELD_BYTES, io).result()

    def batches(self, partition: Descriptor, columns: Sequence[Column], clauses: str, held_bytes: float) -> Iterator[pa.RecordBatch]:
        """Read some columns with the types of the wire.  clauses: WHERE and LIMIT.  held_bytes: see HELD_BYTES.  Raises Error."""
        with closing(_Read(partial(self._open, partition, columns, clauses, BLOCKING), partition, held_bytes, BLOCKING)) as read:
            while (batch := read.next_batch()) is not None:
                yield batch

    def count(self, partition: Descriptor) -> int:
        """Count the rows.  A partition allows no aggregate, so the node sends a bit for each.  Raises Error."""
        bit = Column(name="is_row", type=BOOL)
        bits = replace(partition, query=f"SELECT true AS is_row FROM ({partition.query}\n) AS q", columns=(bit,))
        return sum(map(len, self.batches(bits, [bit], "", HELD_BYTES)))

    def _open(self, partition: Descriptor, columns: Sequence[Column] | None, clauses: str, io: Io) -> tuple[Session, Inline | Streamed]:
        names = "*" if columns is None else ", ".join([quoted_name(each.name) for each in columns])
        sql = f"READ PARTITION {quoted_text(partition.token)} SELECT {names} FROM ({partition.query}\n) AS q {clauses}"
        parameters = [DumpedValue(*each) for each in partition.parameters]
        settings = {**self._settings, **{name: value for name, value in partition.settings.items() if name in SHARED_SETTINGS}}
        connection = self._connect(self._target, None, io)
        try:
            cluster_id = _cluster_id(connection)
            _check_cluster(partition, cluster_id, connection.database)
            _apply(connection, settings)
            is_elsewhere = partition.node_id not in (None, connection.node_id)
            node_id, host, port = _explain(connection, sql, parameters)[0][2:5] if is_elsewhere else (None, "", 0)
            if node_id not in (None, connection.node_id) and (nearer := self._dial((host, port), cluster_id, io)) is not None:
                connection.close()
                _apply(connection := nearer, settings)
            result = _run(connection, sql, parameters)
            if [(each.name, each.type) for each in result.shape.columns] != [
                (each.name, each.type) for each in columns or partition.columns
            ]:
                raise error_of("55000", "the columns of the query have changed since it was divided", hint="Ask for new partitions.")
        except BaseException:
            connection.close()
            raise
        return connection, result

    def _dial(self, address: tuple[str, int], cluster_id: int, io: Io) -> Session | None:
        """Connect to an advertised address, unless that fails, or leads to another cluster or to a node without partitions."""
        if address in self._unreachable:
            return None
        only = replace(self._target, hosts=(address,), load_balance="first", weights=(), known_nodes=None)
        with suppress(Error), ExitStack() as stack:
            connection = self._connect(replace(only, connect_timeout=min(only.connect_timeout, CONNECT_S)), None, io)
            stack.callback(connection.close)
            if _cluster_id(connection) == cluster_id:
                stack.pop_all()
                return connection
        self._unreachable.add(address)
        return None


class _Read:
    """A read of a partition that continues in a new session if its own fails.  For a cursor it is the `results.Source`."""

    def __init__(self, begin: Callable[[], tuple[Session, Inline | Streamed]], partition: Descriptor, held_bytes: float, io: Io) -> None:
        self._begin, self._io = begin, io
        self._is_by_key = parse_token(partition.token).is_by_key
        self._held_bytes = 0 if self._is_by_key else held_bytes
        self._held: deque[pa.RecordBatch] = deque()
        self._session: Session | None = None
        # The number of rows that were passed on, and the last of them.
        self._passed = 0
        self._last: pa.RecordBatch | None = None
        _retried(self._open, io)

    def result(self) -> Inline | Streamed:
        """Return the rows for a cursor."""
        if isinstance(first := self._result, Inline):
            self.close()
            return first
        self._types = first.schema.types
        columns = msgspec.Raw(msgspec.msgpack.encode(first.shape.columns))
        return Streamed(self, Schema(stream=0, columns=columns, arrow=memoryview(first.schema.serialize())))

    def next_batch(self) -> pa.RecordBatch | None:
        """Return the next batch, or None at the end.  Raises Error."""
        batch = _retried(self._receive, self._io) if self._is_by_key or not self._passed else self._receive()
        if batch is not None and batch.num_rows:
            self._passed += batch.num_rows
            self._last = batch[-COMPARED_ROWS:]
        return batch

    def next_message(self, stream: int) -> Batch | Complete:
        """Return the next batch as a message.  Raises Error."""
        if (batch := self.next_batch()) is not None:
            assert batch.schema.types == self._types, "the types of the wire depend only on the columns"
            return Batch(stream=stream, arrow=memoryview(batch.serialize()))
        self.close()
        return Complete(stream=stream, tag=self._result.tag, row_count=self._passed)

    def give_credit(self, stream: int, credit_bytes: int) -> None:
        """Do nothing, because the session's own result gives the credit."""

    def close(self, stream: int = 0) -> None:
        """Close the present session."""
        session, self._session = self._session, None
        if session is not None:
            session.close()

    cancel_stream = abandon = close

    def _open(self) -> None:
        self._session, self._result = self._begin()
        self._rest = _batches(self._result)
        self._held.clear()

    def _receive(self) -> pa.RecordBatch | None:
        try:
            if self._session is None:
                self._open()
                self._skip()
            size = 0
            while not self._passed and size < self._held_bytes and (batch := next(self._rest, None)) is not None:
                self._held.append(batch)
                size += batch.get_total_buffer_size()
            return self._held.popleft() if self._held else next(self._rest, None)
        except BaseException:
            self.close()
            raise

    def _skip(self) -> None:
        """Drop the rows that were passed on.  Raises Error."""
        if self._last is None:
            return
        columns = [ResultColumn(each.name, each.type) for each in self._result.shape.columns]
        left, last = self._passed, list[tuple[Any, ...]]()
        while left > 0 and (batch := next(self._rest, None)) is not None:
            last += rows_of_batch(batch[:left][max(left - self._last.num_rows, 0) :], columns)
            if batch.num_rows > left:
                self._held.append(batch[left:])
            left -= batch.num_rows
        # As texts, NaNs are equal.
        if repr(last) != repr(rows_of_batch(self._last, columns)):
            hint = "A policy or a view may have changed.  Drop the partition's rows, and read it again."
            raise error_of("55000", "the partition has other rows than before its read was interrupted", hint=hint)


def divide(
    connection: Session, sql: str, parameters: Sequence[Any], count: int | None
) -> tuple[list[Descriptor], pa.Schema, dict[str, str]]:
    """Return the partitions of a query, the schema of its result, and the session's settings.  Raises Error."""
    if count is not None and (type(count) is not int or count < 1):
        raise error_of("22023", f"partitions is {count!r}, expected a number from 1, or None for one for each range")
    types, values, tables = dump_given(parameters)
    if (
        not tables
        and not has_several(sql)
        and follows_dialect(sql)
        and _rows(connection, "SELECT pg_catalog.current_setting('dialect', true)", ()) == [("duckdb",)]
    ):
        [(sql,)] = _rows(connection, f"EXPLAIN (TRANSLATION) {sql}", parameters)
    if tables or has_several(sql) or first_word(sql) not in ("select", "with", "values", "table"):
        raise error_of("0A000", "only a single query of stored tables has partitions", hint="Write SELECT … FROM table.")
    query = sql[: len(masked(sql).partition(";")[0])]
    rows = _explain(connection, query, parameters, count)
    settings: dict[str, str] = json.loads(rows[0][5])
    empty = _run(connection, f"SELECT /* dialect: postgresql */ * FROM ({query}\n) AS q LIMIT 0", parameters)
    columns, batches = empty.shape.columns, list(_batches(empty))
    schema, _ = for_clients(columns, empty.schema if isinstance(empty, Streamed) else batches[0].schema, batches)
    first = Descriptor(
        cluster_id=rows[0][1],
        database=connection.database,
        token="",
        query=query,
        parameters=list(zip(types, values)),
        settings={name: settings[name] for name in SHARED_SETTINGS},
        columns=tuple(columns),
    )
    return [replace(first, token=row[0], node_id=row[2]) for row in rows], schema, settings


def read_partition(connection: Session, connect: Connect, target: Target, io: Io, partition: bytes) -> Inline | Streamed:
    """Begin to read a partition with the present role and settings of a connection.  Raises Error."""
    descriptor = decode_descriptor(partition)
    ask = partial(_explain, connection, "SELECT 1", ())
    [(_, cluster_id, *_, settings)] = ask() if connection.in_transaction else _retried(ask, io)
    _check_cluster(descriptor, cluster_id, connection.database)
    return Reader(connect, target, json.loads(settings)).result(descriptor, io)


def _cluster_id(connection: Session) -> int:
    """Return the id of a node's cluster.  Raises NotSupportedError if the node is too old for partitions."""
    return int(_explain(connection, "SELECT 1", ())[0][1])


def _check_cluster(descriptor: Descriptor, cluster_id: int, database: str) -> None:
    if (descriptor.cluster_id, descriptor.database) != (cluster_id, database):
        owner = f'database "{descriptor.database}"' if descriptor.cluster_id == cluster_id else "another cluster"
        raise error_of("55000", f"the partition belongs to {owner}", hint="Connect to it.")


def columns_by_name(partition: Descriptor) -> dict[str, Column]:
    """Return the columns for a lazy frame.  Raises ProgrammingError."""
    columns = {each.name: each for each in partition.columns}
    if not 0 < len(columns) == len(partition.columns):
        raise error_of("42701", "a lazy frame needs columns with different names", hint="Name them with AS.")
    return columns


def _explain(connection: Session, sql: str, parameters: Sequence[Any], count: int | None = None) -> list[tuple[Any, ...]]:
    try:
        return _rows(connection, f"EXPLAIN (PARTITIONS {count or 'true'}) /* dialect: postgresql */ {sql}", parameters)
    except DatabaseError as error:
        if 'EXPLAIN option "partitions"' not in error.message:
            raise
        raise error_of("0A000", f"node {connection.node_id} is too old for partitions", hint="Upgrade all nodes.") from None


def _rows(connection: Session, sql: str, parameters: Sequence[Any]) -> list[tuple[Any, ...]]:
    result = _run(connection, sql, parameters)
    if isinstance(result, Inline):
        return result.shape.load(result.rows)
    return [row for batch in _batches(result) for row in loaded_rows(result.shape, batch)]


def _run(connection: Session, sql: str, parameters: Sequence[Any]) -> Inline | Streamed:
    result = connection.run_statement(sql, parameters).next_result()
    assert result is not None, "a statement has a result"
    return result


def _apply(connection: Session, settings: Mapping[str, str]) -> None:
    """Give a new session settings."""
    for rank in sorted({_IDENTITY.get(name, 0) for name in settings}):
        pairs = [pair for pair in settings.items() if _IDENTITY.get(pair[0], 0) == rank]
        _run(
            connection,
            f"SELECT {', '.join(['pg_catalog.set_config(?, ?, false)'] * len(pairs))}",
            [text for pair in pairs for text in pair],
        )


def _batches(result: Inline | Streamed) -> Iterator[pa.RecordBatch]:
    if isinstance(result, Inline):
        yield inline_batch(result, 0)
        return
    while (batch := result.next_batch()) is not None:
        yield batch


def _retried[T](attempt: Callable[[], T], io: Io) -> T:
    deadline: float | None = None
    while True:
        try:
            return attempt()
        except DatabaseError as error:
            # If no host answers at the first attempt, the address is more likely wrong than all nodes are down.
            is_final = error.sqlstate == "08001" if deadline is None else time.monotonic() > deadline
            if is_final or not (error.sqlstate or "").startswith(_TRANSIENT):
                raise
            deadline = deadline or time.monotonic() + RETRY_S
        io.sleep(PAUSE_S)
