"""Runs queries over a few tables through binder, planner and DuckDB, without the executor."""

from collections.abc import AsyncIterator, Sequence
from types import TracebackType
from typing import Any

import pyarrow as pa

from dsdb.flow.scanning import initials_of
from dsdb.sql.bind.queries.whole_query import bind_whole_query
from dsdb.sql.bind.scalars.binder import BindContext
from dsdb.sql.catalog.descriptors import (
    ColumnDescriptor,
    DatabaseDescriptor,
    IndexColumn,
    IndexDescriptor,
    SchemaDescriptor,
    TableDescriptor,
)
from dsdb.sql.duckdb.runtime.query_runner import DuckdbLimits, DuckdbRunner
from dsdb.sql.execute.duckdb_queries.select import QueryRun
from dsdb.sql.ir.scalars import ParameterTypes
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.plan.assumptions import Assumptions
from dsdb.sql.plan.duckdb_plans.select import SelectPlan, plan_select
from dsdb.sql.plan.explain.stage_lines import text_lines
from dsdb.sql.plan.explain.stages import explain_stages
from dsdb.sql.plan.rewrites.rules import rewrite
from dsdb.sql.plan.strategy import Distribute, Strategist
from dsdb.sql.ports.stages import LeafStage, TableScan
from dsdb.sql.rows.result_columns import rows_of_batch
from dsdb.sql.table.table_rows import Row, primary_key, rows_of
from dsdb.sql.types.sql_type import (
    BIGINT,
    BOOL,
    BYTEA,
    DATE,
    DOUBLE,
    INT,
    INTERVAL,
    NUMERIC,
    SMALLINT,
    TEXT,
    TIME,
    TIMESTAMP,
    TIMESTAMPTZ,
    UUID,
    SqlType,
    TypeName,
)
from dsdb.sql.types.text_format import format_text, parse_text
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_codec import decode_batches
from tests.sql.local_graphs import LocalGraphs
from tests.sql.local_txn import LocalStore, LocalTransaction

NOW = 1_700_000_000_000_000
SESSION = 1


def table(table_id: int, name: str, columns: Sequence[tuple[str, SqlType]], key: Sequence[str]) -> TableDescriptor:
    names = [column for column, _ in columns]
    return TableDescriptor(
        table_id=table_id,
        database_id=1,
        name=name,
        version=1,
        columns=tuple(
            ColumnDescriptor(column_id=number, name=column, type=type_, nullable=column not in key)
            for number, (column, type_) in enumerate(columns, start=1)
        ),
        primary=IndexDescriptor(index_id=1, name=f"{name}_pkey", columns=tuple(IndexColumn(names.index(part) + 1) for part in key)),
        next_column_id=len(columns) + 1,
        next_index_id=2,
    )


USERS = table(1, "users", [("id", INT), ("name", TEXT), ("city", TEXT), ("age", INT)], ["id"])
ORDERS = table(
    2, "orders", [("user_id", INT), ("number", INT), ("amount", SqlType(TypeName.DECIMAL, 10, 2)), ("day", DATE)], ["user_id", "number"]
)
KINDS = table(
    3,
    "kinds",
    [
        ("id", SMALLINT),
        ("b", BOOL),
        ("big", BIGINT),
        ("d", DOUBLE),
        ("n", NUMERIC),
        ("v", SqlType(TypeName.VARCHAR, length=5)),
        ("c", SqlType(TypeName.CHAR, length=3)),
        ("raw", BYTEA),
        ("day", DATE),
        ("at", TIME),
        ("ts", TIMESTAMP),
        ("tz", TIMESTAMPTZ),
        ("span", INTERVAL),
        ("u", UUID),
    ],
    ["id"],
)
EMPTY = table(4, "empty", [("id", INT), ("x", TEXT)], ["id"])

ROWS: dict[str, list[str]] = {
    "users": ["1|ann|berlin|30", "2|bob|paris|25", "3|cid|berlin|NULL", "4|dan|NULL|41", "5|eve|paris|25"],
    "orders": ["1|1|10.00|2024-01-05", "1|2|25.50|2024-02-01", "2|1|99.99|2024-01-05", "5|1|0.50|2024-03-09", "5|2|7.25|NULL"],
    "kinds": [
        "1|t|9007199254740993|1.5|1.50|abc|x|\\x00ff|2024-02-29|23:59:59.5|2024-02-29 12:00:00|2024-02-29 12:00:00+00|1 mon 2 days|"
        "00000000-0000-0000-0000-000000000005",
        "2|f|-1|NaN|100|héllo|xyz|\\x|0001-01-01|00:00:00|1969-12-31 23:59:59|1969-12-31 23:59:59+00|-03:00:00|"
        "ffffffff-ffff-ffff-ffff-ffffffffffff",
        "3|NULL|NULL|NULL|NULL|NULL|NULL|NULL|NULL|NULL|NULL|NULL|NULL|NULL",
    ],
    "empty": [],
}


class FixedCatalog:
    """Implements `catalog.port.CatalogSnapshot` for fixed tables."""

    version = 1
    lease_expiration: Any = None
    temporary_schema_id: int | None = None

    def __init__(self, *tables: TableDescriptor) -> None:
        self._tables = {found.name: found for found in tables}

    def database(self, name: str) -> DatabaseDescriptor | None:
        return next((found for found in self.databases() if found.name == name), None)

    def database_by_id(self, database_id: int) -> DatabaseDescriptor | None:
        return next((found for found in self.databases() if found.database_id == database_id), None)

    def databases(self) -> Sequence[DatabaseDescriptor]:
        return [DatabaseDescriptor(database_id=1, name="defaultdb")]

    def table(self, database_id: int, name: str) -> TableDescriptor | None:
        return self._tables.get(name)

    def tables(self, database_id: int) -> Sequence[TableDescriptor]:
        return list(self._tables.values())

    def views(self, database_id: int) -> Sequence[TableDescriptor]:
        return ()

    def table_by_id(self, table_id: int) -> None:
        return None

    def schema(self, database_id: int, name: str) -> None:
        return None

    def schemas(self, database_id: int) -> Sequence[SchemaDescriptor]:
        return ()

    def schema_by_id(self, schema_id: int) -> None:
        return None

    def sequence(self, database_id: int, name: str) -> None:
        return None

    def sequence_by_id(self, sequence_id: int) -> None:
        return None


CATALOG = FixedCatalog(USERS, ORDERS, KINDS, EMPTY)


class TwoNodeRunner(LocalGraphs):
    """Implements `StageRunner`.  Of a leaf, one node has the odd rows and another the even ones.  has_all: this node has all rows too."""

    node_id = 1

    def __init__(self, duckdb: DuckdbRunner, *, has_all: bool = False) -> None:
        super().__init__(duckdb, has_all=has_all)
        self._duckdb = duckdb
        self.read = 0
        """Number of scans that read local replicas."""
        self.stages: list[LeafStage] = []
        self.closed = 0

    async def run(self, stage: LeafStage, txn: LocalTransaction, report: object = None) -> AsyncIterator[pa.RecordBatch]:
        self.stages.append(stage)
        scan = stage.scan
        ts = await txn.read_timestamp()
        layouts = {layout.layout_id: layout for layout in scan.layouts}
        values = [value for span in scan.spans for _, value in txn.read_span(ts, span)]
        try:
            middle = len(values) // 2
            for part in [values[:middle], values[middle:]] if stage.ordered else [values[::2], values[1::2]]:
                batch = decode_batches(part[: scan.limit], layouts, scan.columns, initials_of(scan)).rename_columns(list(scan.names))
                if stage.sql is None:
                    yield batch
                    continue
                inputs = {"input": pa.Table.from_batches([batch])}
                inputs |= {side.name: pa.ipc.open_stream(side.data).read_all() for side in stage.beside}
                found = await self._duckdb.run(stage.sql, inputs, is_bounded=True)
                for part in found.to_batches():
                    yield part
        finally:
            self.closed += 1

    def seen_rows(self, spans: Sequence[Any]) -> int | None:
        return None

    def machines(self) -> int:
        return 1 if self._has_all else 2

    async def has_local_replicas(self, scans: Sequence[TableScan]) -> bool:
        return self._has_all

    async def read_local(
        self, scans: Sequence[TableScan], txn: LocalTransaction, *, bytes_max: int, reports: object = None
    ) -> list[pa.Table]:
        self.read += len(scans)
        ts = await txn.read_timestamp()
        tables = []
        for scan in scans:
            values = [value for span in scan.spans for _, value in txn.read_span(ts, span)]
            layouts = {layout.layout_id: layout for layout in scan.layouts}
            middle = (len(values) + 1) // 2
            parts = [decode_batches(part, layouts, scan.columns, initials_of(scan)) for part in (values[:middle], values[middle:])]
            tables.append(pa.concat_tables(map(_as_blocks_give_it, parts)).rename_columns(list(scan.names)))
        return tables

    async def placement(self, spans: Sequence[Any]) -> list[tuple[int, int]]:
        return [(1, len(spans)), (2, len(spans))]


def _as_blocks_give_it(batch: pa.RecordBatch) -> pa.Table:
    """Encode texts as dictionaries, one for each chunk, as scans of blocks return them."""
    arrays = [array.dictionary_encode() if pa.types.is_string(array.type) else array for array in batch.columns]
    return pa.table(arrays, names=batch.schema.names)


class SelectSession:
    """Runs queries.  An asynchronous context manager."""

    catalog = CATALOG

    def __init__(self, limits: DuckdbLimits | None = None, *, has_all: bool = False, distribute: Distribute = Distribute.AUTO) -> None:
        self.distribute = distribute
        self.duckdb = DuckdbRunner(limits or DuckdbLimits(memory_bytes_max=128 << 20, connections=2))
        self.store = LocalStore()
        self.runner = TwoNodeRunner(self.duckdb, has_all=has_all)

    async def __aenter__(self) -> "SelectSession":
        txn = self.store.begin()
        for found in (USERS, ORDERS, KINDS, EMPTY):
            for line in ROWS[found.name]:
                row = [None if text == "NULL" else parse_text(text, column.type) for text, column in zip(line.split("|"), found.columns)]
                key = [row[part.column_id - 1] for part in found.primary.columns]
                txn.insert(primary_key(found, key), rows_of(found).value(row))
        await txn.commit()
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.duckdb.close()

    def plan(self, sql: str, parameters: Sequence[tuple[SqlType, Datum]] = ()) -> SelectPlan:
        [statement] = parse_statements(sql)
        types = ParameterTypes([type_ for type_, _ in parameters])
        context = BindContext(parameters=types, parameter_count=statement.parameters)
        assert not hasattr(statement.tree, "statement"), "not a query"
        return plan_select(rewrite(bind_whole_query(statement.tree, self.catalog, 1, context), Assumptions(None), uses_indexes=True))

    async def query(self, sql: str, *parameters: tuple[SqlType, Datum]) -> list[Row]:
        return (await self.result(sql, *parameters))[1]

    async def result(self, sql: str, *parameters: tuple[SqlType, Datum]) -> tuple[SelectPlan, list[Row]]:
        plan = self.plan(sql, parameters)
        values = [*(value for _, value in parameters), NOW, SESSION]
        run = QueryRun(values, self.store.begin(), self.runner, self.duckdb, distribute=self.distribute)  # type: ignore[arg-type]
        result = await run.result(plan)
        rows: list[Row] = []
        assert result.batches is not None
        async for batch in result.batches:
            rows += rows_of_batch(batch, plan.columns)
        return plan, rows

    async def explain(self, sql: str, *parameters: tuple[SqlType, Datum]) -> list[str]:
        values = [*(value for _, value in parameters), NOW, SESSION]
        strategy = await Strategist(values, self.runner, distribute=self.distribute).choose(self.plan(sql, parameters))  # type: ignore[arg-type]
        return text_lines(await explain_stages(strategy, values, self.runner))  # type: ignore[arg-type]


def shown(plan: SelectPlan, rows: Sequence[Row]) -> list[str]:
    """Format a result: a line with names and types, then a line for each row."""
    lines = [" ".join(f"{column.name}:{column.type}" for column in plan.columns)]
    for row in rows:
        lines.append(" | ".join("NULL" if value is None else format_text(value, column.type) for value, column in zip(row, plan.columns)))
    return lines
