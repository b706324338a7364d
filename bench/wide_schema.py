"""The schema of a grown application: random keys, 30 to 40 mixed columns in each table, five indexes, and large documents.

    stores ◀─ customers ◀─ orders        400 stores; a customer has a profile of 2 kB, and five orders
                        ◀─ documents     a body of 2 to 500 kB, which compresses to about half

    data = WideSchema(orders=200_000, documents=1_000, body_sizes=LONG_TAIL)
    data.install(url)                    or step by step: create_table, load, indexes, FOREIGN_KEYS
    key("orders", 7), token("orders", 7), data.batch("orders", [7])

Invariants:
- Rows are numbered from 0.  A row depends only on its number and on the `WideSchema`, whatever batch it is in.
- Keys and tokens depend only on the table and the number.  Numbers beyond a table's size give valid new rows.
"""

import io
import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import Any, NamedTuple, TypeAlias
from uuid import UUID

import numpy as np
import psycopg
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray
from pyarrow import csv

import dsdb

Numbers: TypeAlias = NDArray[Any]

STORES, AGENTS, ORDERS_PER_CUSTOMER = 400, 300, 5
STATUSES = ("done", "done", "done", "done", "done", "sent", "paid", "open")
BEGINNING = datetime(2024, 1, 1, tzinfo=UTC)
BATCH_ROWS_MAX, BATCH_BYTES = 20_000, 16 << 20
ROW_BYTES = 500
"""About the size of a row without its document."""
_ENTRIES, _ENTRY_BYTES, _WORDS = 1 << 16, 200, 8_192
"""Documents are lists of entries, drawn from so many of about this size.  Their texts have a vocabulary of so many words."""
_HEX = np.frombuffer(bytes(range(256)).hex().encode(), np.uint16)


class DocumentSizes(NamedTuple):
    """A distribution of sizes.  With a skew of 1 their logarithm is uniform, and a greater skew favours the small ones."""

    bytes_min: int
    bytes_max: int
    skew: float = 1.0

    def quantiles(self, shares: Numbers) -> Numbers:
        """Return the sizes below which some shares of the documents are."""
        return np.asarray(self.bytes_min * (self.bytes_max / self.bytes_min) ** (shares**self.skew))

    @property
    def mean_bytes(self) -> int:
        """Return the mean size."""
        return int(self.quantiles(np.linspace(0, 1, 10_000)).mean())


SMALL, LONG_TAIL, SPREAD = DocumentSizes(2_000, 2_000), DocumentSizes(2_000, 500_000, 6), DocumentSizes(2_000, 500_000)
"""The means are 2, 21 and 90 kB, and the medians 2, 2.2 and 32 kB."""


def _hashed(numbers: Numbers, salt: str) -> Numbers:
    """Return 64 random bits for each number, with the mixing function of SplitMix64.  Different numbers get different bits."""
    bits = (numbers.astype(np.uint64) + np.uint64(zlib.crc32(salt.encode()) << 32)) * np.uint64(0x9E3779B97F4A7C15)
    for shift, factor in ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB), (31, 1)):
        bits = (bits ^ bits >> np.uint64(shift)) * np.uint64(factor)
    return np.asarray(bits)


def _below(limit: int, numbers: Numbers, salt: str) -> Numbers:
    return (_hashed(numbers, salt) % np.uint64(limit)).astype(np.int64)


def _uuids(numbers: Numbers, salt: str) -> pa.Array:
    halves = _hashed(numbers[:, None] * 2 + np.arange(2), salt)
    return pa.Array.from_buffers(pa.binary(16), len(numbers), [None, pa.py_buffer(halves.tobytes())])


def _hexadecimal(uuids: pa.Array) -> pa.Array:
    valid, data = uuids.buffers()
    digits = pa.py_buffer(_HEX[np.frombuffer(data, np.uint8)].tobytes())
    return pa.Array.from_buffers(pa.binary(32), len(uuids), [valid, digits], offset=uuids.offset).cast(pa.binary()).cast(pa.string())


def key(table: str, number: int) -> UUID:
    """Return the `id` of a row."""
    return UUID(bytes=_hashed(np.array([2 * number, 2 * number + 1]), table).tobytes())


def token(table: str, number: int) -> str:
    """Return the `token` of a row: 32 random characters."""
    return key(f"{table}.token", number).hex


def created_at(number: int) -> datetime:
    """Return the minute in which a row was created."""
    return BEGINNING + timedelta(minutes=number)


def _joined(*parts: str | pa.Array) -> pa.Array:
    return pc.binary_join_element_wise(*(part if isinstance(part, str) else part.cast(pa.string()) for part in parts), "")


def _lists(pool: pa.Array, counts: Numbers, numbers: Numbers, salt: str) -> pa.Array:
    """Return a list of random members of a pool for each number."""
    offsets = np.concatenate([[0], np.cumsum(counts)])
    places = np.repeat(_below(1 << 60, numbers, salt) - offsets[:-1], counts) + np.arange(offsets[-1])
    return pa.ListArray.from_arrays(pa.array(offsets, pa.int32()), pool.take(_below(len(pool), places, salt)))


@cache
def _words() -> pa.Array:
    """Return words, each about as often as Zipf's law says."""
    numbers, letters = np.arange(_WORDS), pa.array(list("eeeetttaaaooiinnsshhrrdlcumwfgypbvk"))
    words = pc.binary_join(_lists(letters, 3 + numbers % 7, numbers, "letters"), "")
    return words.take((_WORDS ** np.linspace(0, 1, 8 * _WORDS, endpoint=False)).astype(np.int64))


@cache
def _entries() -> pa.Array:
    numbers = np.arange(_ENTRIES)
    ids, counts = _hexadecimal(_uuids(numbers, "entry")), pa.array(_below(1_000, numbers, "count"))
    text = pc.binary_join(_lists(_words(), 14 + numbers % 11, numbers, "text"), " ")
    return _joined('{"id": "', ids, '", "text": "', text, '", "count": ', counts, "}")


class _Draw(NamedTuple):
    """The random values of one column in some rows."""

    data: "WideSchema"
    table: str
    numbers: Numbers
    salt: str

    def below(self, limit: int) -> Numbers:
        return _below(limit, self.numbers, self.salt)

    def one_of(self, *values: str) -> pa.Array:
        return pa.array(values).take(self.below(len(values)))

    def words(self, least: int, most: int) -> pa.Array:
        return _lists(_words(), least + self.below(most - least + 1), self.numbers, self.salt)

    def times(self, spread_s: int) -> pa.Array:
        micros = (int(BEGINNING.timestamp()) + self.numbers * 60) * 10**6 + self.below(spread_s * 10**6)
        return pa.array(micros, pa.timestamp("us", "UTC"))

    def documents(self, sizes: DocumentSizes) -> pa.Array:
        counts = (sizes.quantiles(self.below(10_007) / 10_006) // _ENTRY_BYTES).astype(np.int64)
        items, kinds = pc.binary_join(_lists(_entries(), counts, self.numbers, self.salt), ", "), self.one_of("web", "shop", "phone")
        return _joined('{"kind": "', kinds, '", "items": [', items, '], "owner": {"level": ', pa.array(self.below(10)), "}}")


class Column(NamedTuple):
    """A column's type, its values, and the percentage of them that is NULL."""

    type: str
    values: Callable[[_Draw], pa.Array]
    null_percent: int = 0


def _text(least: int, most: int, type: str = "text", null_percent: int = 0) -> Column:
    return Column(type, lambda draw: pc.binary_join(draw.words(least, most), " "), null_percent)


def _integer(limit: int, type: str = "integer") -> Column:
    width = {"smallint": pa.int16(), "integer": pa.int32(), "bigint": pa.int64()}[type]
    return Column(type, lambda draw: pa.array(draw.below(limit), width))


def _time(null_percent: int) -> Column:
    return Column("timestamptz", lambda draw: draw.times(30 * 86_400), null_percent)


_MONEY = Column("numeric(12,2)", lambda draw: pa.array(draw.below(10**6), pa.int32()).cast(pa.decimal128(12, 0)).view(pa.decimal128(12, 2)))
_FLAG = Column("boolean", lambda draw: pa.array(draw.below(10) > 0))
_FLOAT = Column("double precision", lambda draw: pa.array(draw.below(90 * 10**6) / 10**6))
_STORE = Column("uuid", lambda draw: _uuids(draw.below(STORES), "stores"))
_CUSTOMER = Column("uuid", lambda draw: _uuids(draw.numbers % draw.data.sizes["customers"], "customers"))
_SHARED = {
    "id": Column("uuid", lambda draw: _uuids(draw.numbers, draw.table)),
    "number": Column("bigint", lambda draw: pa.array(draw.numbers)),
    "token": Column("text", lambda draw: _hexadecimal(_uuids(draw.numbers, f"{draw.table}.token"))),
    "name": _text(2, 3, "varchar(100)"),
    "email": Column("varchar(254)", lambda draw: _joined("user", pa.array(draw.numbers), "@example.com")),
    "status": Column("varchar(20)", lambda draw: draw.one_of(*STATUSES)),
    "agent": _integer(AGENTS),
    "views": _integer(1_000),
    "version": _integer(10),
    "priority": _integer(5, "smallint"),
    "external_id": _integer(10**12, "bigint"),
    "amount": _MONEY,
    "balance": _MONEY,
    "currency": Column("varchar(3)", lambda draw: draw.one_of("EUR", "EUR", "USD", "GBP")),
    "is_active": _FLAG,
    "is_verified": _FLAG,
    "street": _text(2, 4),
    "city": _text(1, 1),
    "country": Column("varchar(2)", lambda draw: draw.one_of("DE", "FR", "GB", "IT", "NL", "US")),
    "phone": Column("varchar(20)", lambda draw: _joined("+", pa.array(draw.below(10**11))), 30),
    "latitude": _FLOAT,
    "longitude": _FLOAT,
    "note": _text(3, 25, null_percent=50),
    "tags": Column("text[]", lambda draw: draw.words(0, 3)),
    "options": Column(
        "jsonb", lambda draw: _joined('{"via": "', draw.one_of("app", "web"), '", "batch": ', pa.array(draw.below(999)), "}")
    ),
    "due": Column("date", lambda draw: draw.times(90 * 86_400).cast(pa.date32()), 20),
    "created_by": Column("uuid", lambda draw: _uuids(draw.below(AGENTS), "agents"), 10),
    "created_at": Column("timestamptz", lambda draw: draw.times(60)),
    "updated_at": _time(0),
    "deleted_at": _time(95),
}
_ORDER = {
    "quantity": _integer(20),
    "tax": _MONEY,
    "discount": _MONEY._replace(null_percent=70),
    "weight": _FLOAT,
    "is_insured": _FLAG,
    "coupon": _text(1, 1, "varchar(20)", 80),
    "paid_at": _time(15),
    "sent_at": _time(25),
}
_BODY = Column("jsonb", lambda draw: draw.documents(draw.data.body_sizes))
TABLES = {
    "stores": _SHARED,
    "customers": _SHARED | {"store_id": _STORE, "profile": Column("jsonb", lambda draw: draw.documents(SMALL))},
    "orders": _SHARED | {"store_id": _STORE, "customer_id": _CUSTOMER} | _ORDER,
    "documents": _SHARED | {"store_id": _STORE, "customer_id": _CUSTOMER, "body": _BODY},
}
"""The columns of each table, parents first."""
FOREIGN_KEYS = (
    "ALTER TABLE customers ADD FOREIGN KEY (store_id) REFERENCES stores",
    "ALTER TABLE orders ADD FOREIGN KEY (store_id) REFERENCES stores",
    "ALTER TABLE orders ADD FOREIGN KEY (customer_id) REFERENCES customers ON DELETE CASCADE",
    "ALTER TABLE documents ADD FOREIGN KEY (customer_id) REFERENCES customers ON DELETE CASCADE",
)


def create_table(table: str) -> str:
    """Return the statement that creates a table, without indexes and foreign keys."""
    columns = [f"{name} {column.type}{'' if column.null_percent else ' NOT NULL'}" for name, column in TABLES[table].items()]
    return f"CREATE TABLE {table} ({', '.join(columns)}, PRIMARY KEY (id))"


def indexes(table: str) -> list[str]:
    """Return the statements that create the five indexes of a large table.  The first is on random text."""
    columns = () if table == "stores" else ("token", "email" if table == "customers" else "customer_id", "store_id", "agent", "created_at")
    return [f"CREATE {'UNIQUE ' * (column == 'email')}INDEX {table}_{column} ON {table} ({column})" for column in columns]


class WideSchema(NamedTuple):
    """The rows of all tables.  The order or document number n belongs to the customer n modulo the number of customers."""

    orders: int = 200_000
    documents: int = 1_000
    body_sizes: DocumentSizes = LONG_TAIL
    seed: int = 0

    @property
    def sizes(self) -> dict[str, int]:
        """Return the rows of each table, parents first."""
        return dict(zip(TABLES, (STORES, max(self.orders // ORDERS_PER_CUSTOMER, 1), self.orders, self.documents)))

    def row_bytes(self, table: str) -> int:
        """Estimate the mean size of a row."""
        return ROW_BYTES + {"customers": SMALL.bytes_min, "documents": self.body_sizes.mean_bytes}.get(table, 0)

    def batch(self, table: str, numbers: Sequence[int] | Numbers) -> pa.RecordBatch:
        """Return the rows with some numbers.  UUIDs are 16 bytes, and documents are text."""
        rows, columns = np.asarray(numbers, np.int64), {}
        for name, column in TABLES[table].items():
            salt = f"{self.seed} {table}.{name}"
            columns[name] = column.values(_Draw(self, table, rows, salt))
            if column.null_percent:
                columns[name] = pc.if_else(_below(100, rows, f"{salt} is null") < column.null_percent, None, columns[name])
        return pa.record_batch(columns)

    def batches(self, table: str, start: int = 0, stop: int | None = None) -> Iterator[pa.RecordBatch]:
        """Yield some rows, by default all, in batches of about `BATCH_BYTES` at most."""
        stop, size = self.sizes[table] if stop is None else stop, min(BATCH_BYTES // self.row_bytes(table) + 1, BATCH_ROWS_MAX)
        return (self.batch(table, np.arange(first, min(first + size, stop))) for first in range(start, stop, size))

    def load(self, url: str, table: str, start: int = 0, stop: int | None = None) -> None:
        """Stream some rows into a table in one statement: as Arrow to `dsdb://`, and with COPY to `postgresql://`."""
        if url.startswith("dsdb://"):
            reader = pa.RecordBatchReader.from_batches(self.batch(table, [0]).schema, self.batches(table, start, stop))
            with dsdb.connect(url, autocommit=True) as connection, connection.cursor() as cursor:
                cursor.adbc_ingest(table, reader, mode="append")
            return
        with psycopg.connect(url, autocommit=True) as peer, peer.cursor().copy(f"COPY {table} FROM STDIN (FORMAT csv)".encode()) as copy:
            for batch in self.batches(table, start, stop):
                copy.write(as_csv(batch))

    def install(self, url: str) -> None:
        """Create, load, index and analyze all tables."""
        for table in TABLES:
            _execute(url, [create_table(table)])
            self.load(url, table)
            _execute(url, indexes(table))
        _execute(url, [*FOREIGN_KEYS, *(f"VACUUM ANALYZE {table}" for table in TABLES)])


def as_csv(batch: pa.RecordBatch) -> bytes:
    """Return rows as COPY reads them."""
    columns = [_hexadecimal(column) if column.type == pa.binary(16) else column for column in batch.columns]
    columns = [_joined("{", pc.binary_join(column, ","), "}") if pa.types.is_list(column.type) else column for column in columns]
    text = io.BytesIO()
    csv.write_csv(pa.record_batch(columns, names=batch.schema.names), text, csv.WriteOptions(include_header=False))
    return text.getvalue()


def _execute(url: str, script: Iterable[str]) -> None:
    connect: Callable[..., Any] = dsdb.connect if url.startswith("dsdb://") else psycopg.connect
    with connect(url, autocommit=True) as connection, connection.cursor() as cursor:
        for statement in script:
            cursor.execute(statement)
