"""Asks for the partitions of a query, and reads one at the node that has its rows.

    EXPLAIN (PARTITIONS) query ─▶ descriptors ─▶ any process: connect ▸ ask for the partition's node ▸ connect there ▸ READ PARTITION

Invariants:
- A descriptor has no user, password, role or address.  The reader brings these, and its own cluster names the node.
- A read has a session of its own, with the reader's role and settings.  Only `SHARED_SETTINGS` come from the descriptor.
- A failed read is repeated only while none of its rows has been passed on.
"""

import copy
import json
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import Any, Protocol, TypeAlias, TypeVar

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
from dsdb.protocol.messages import Column
from dsdb.sql.parse.session.result_partitions import SHARED_SETTINGS
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.text.scanner import masked

RETRY_S, PAUSE_S = 30.0, 0.25
"""A read is repeated for so long after its first failure, with such pauses.  Other nodes take over within seconds."""
CONNECT_S = 2.0
"""Time limit for connecting to the node of a partition.  It is short, because any other will do."""
_TRANSIENT = ("08001", "08004", "08006", "40", "53000", "53300", "57P")
_IDENTITY = {"session_authorization": 1, "role": 2}
"""These settings come last, because they may give up the right to set others."""

T = TypeVar("T")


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
    except (TypeError, ValueError, msgspec.DecodeError):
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
        return _retried(lambda: self._open(partition, None, "", io)[1], io)

    def batches(self, partition: Descriptor, columns: Sequence[Column], clauses: str, held_bytes: float) -> Iterator[pa.RecordBatch]:
        """Read some columns with the types of the wire.  Raises Error.

        clauses: WHERE and LIMIT.  held_bytes: so much is received before the first batch is returned, and survives the loss of the node.
        """

        def begin() -> tuple[Session, list[pa.RecordBatch], Iterator[pa.RecordBatch]]:
            connection, result = self._open(partition, columns, clauses, BLOCKING)
            held, size, rest = [], 0, _batches(result)
            try:
                while size < held_bytes and (batch := next(rest, None)) is not None:
                    held.append(batch)
                    size += batch.get_total_buffer_size()
            except BaseException:
                connection.close()
                raise
            return connection, held[::-1], rest

        connection, held, rest = _retried(begin, BLOCKING)
        with closing(connection):
            while held:
                yield held.pop()
            yield from rest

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


def divide(
    connection: Session, sql: str, parameters: Sequence[Any], count: int | None
) -> tuple[list[Descriptor], pa.Schema, dict[str, str]]:
    """Return the partitions of a query, the schema of its result, and the session's settings.  Raises Error."""
    if count is not None and (type(count) is not int or count < 1):
        raise error_of("22023", f"partitions is {count!r}, expected a number from 1, or None for one for each range")
    types, values, tables = dump_given(parameters)
    if tables or has_several(sql) or first_word(sql) not in ("select", "with", "values", "table"):
        raise error_of("0A000", "only a single query of stored tables has partitions", hint="Write SELECT … FROM table.")
    query = sql[: len(masked(sql).partition(";")[0])]
    rows = _explain(connection, query, parameters, count)
    settings: dict[str, str] = json.loads(rows[0][5])
    if settings.get("dialect") == "duckdb":
        raise error_of("0A000", "a query in DuckDB's dialect has no partitions", hint="SET dialect = 'postgresql' first.")
    empty = _run(connection, f"SELECT * FROM ({query}\n) AS q LIMIT 0", parameters)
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


def _retried(attempt: Callable[[], T], io: Io) -> T:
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
