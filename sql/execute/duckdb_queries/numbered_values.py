"""Keeps long values out of DuckDB.  It sorts, joins and groups their numbers, and the result gets the values a batch at a time.

    inputs, in memory or in a file ─┬─ short values, and a number for each long one ─▶ DuckDB ─▶ numbers ─┐
                                    └─ long values ───────────────────────────────────────────────────────┴─▶ batches of the result

DuckDB works on thousands of rows at once, whatever their size.  So it cannot spill rows of 100 kB, and would run out of memory.

A number is a value's *address*: its array, its row there, and its size.  If the query compares the values, it is their rank instead.

Invariants:
- NULL has no number.  Ranks compare as the bytes of their values do.

Not here: the columns for which numbers suffice (`dsdb.sql.plan.runs.passed_columns`).
"""

from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from functools import cmp_to_key
from itertools import groupby
from typing import TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.sql.duckdb.printer import duckdb_output, duckdb_sql
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.ir.rewriting import column_names, substitute_parameters
from dsdb.sql.plan.duckdb_plans.select import SelectPlan
from dsdb.sql.plan.runs.passed_columns import PassedColumn, number_name, passed_columns, with_early_values, with_numbers
from dsdb.sql.ports.stages import WIDE_BYTES
from dsdb.sql.resources.mapped_files import limit_resident_pages
from dsdb.sql.resources.memory_budget import Holding
from dsdb.sql.resources.worker_thread import evaluate_in_thread
from dsdb.storage import batch_sizes
from dsdb.storage.datum import Datum

Numbers: TypeAlias = npt.NDArray[np.int64]

ROW_BITS, SIZE_BITS, SIZE_UNIT_BYTES = 24, 16, 256
"""The lower fields of an address."""
BATCH_ROWS_MAX = 8_192
PREFIX_BYTES, RANKED_BYTES = 64, 300
"""The beginning of a value that stays in memory while it is ranked, and all memory for it."""
_NULL = 0
"""The address of NULL."""


class _Values:
    """The values of one passed column."""

    def __init__(self, type_: pa.DataType) -> None:
        self._arrays = [pa.nulls(1, type_)]
        self._by_rank: Numbers | None = None
        """The address for each rank, if the numbers are ranks."""

    def add(self, array: pa.Array) -> Numbers:
        """Add values, and return their addresses."""
        if pa.types.is_dictionary(array.type):
            found: Numbers = pa.array(self.add(array.dictionary)).take(array.indices).fill_null(_NULL).to_numpy()
            return found
        places = (len(self._arrays) << ROW_BITS) + np.arange(len(array))
        self._arrays += [array.slice(begin, 1 << ROW_BITS) for begin in range(0, len(array), 1 << ROW_BITS)]
        addresses = places << SIZE_BITS | np.minimum(_sizes(array) // SIZE_UNIT_BYTES, (1 << SIZE_BITS) - 1)
        return np.where(array.is_valid().to_numpy(zero_copy_only=False), addresses, _NULL)

    def ranks(self, addresses: Sequence[Numbers]) -> list[Numbers]:
        """Return the ranks, from 1, for all addresses.  From now on the numbers are ranks."""
        prefixes = {each: self._bytes(each, PREFIX_BYTES) for some in addresses for each in some.tolist() if each != _NULL}
        by_rank, rank_of = [_NULL], {_NULL: _NULL}
        for _, tied in groupby(sorted(prefixes, key=prefixes.__getitem__), prefixes.__getitem__):
            for at, address in enumerate(sorted(tied, key=cmp_to_key(self._compare))):
                if not at or self._compare(by_rank[-1], address):
                    by_rank.append(address)
                rank_of[address] = len(by_rank) - 1
        self._by_rank = np.array(by_rank, np.int64)
        return [np.array([rank_of[each] for each in some.tolist()], np.int64) for some in addresses]

    def _compare(self, address: int, other: int) -> int:
        left, right = self._bytes(address), self._bytes(other)
        return (left > right) - (left < right)

    def _bytes(self, address: int, length: int | None = None) -> bytes:
        return bytes(self._at(address)[0].as_buffer()[:length])

    def _at(self, address: int) -> pa.Array:
        array, row = divmod(address >> SIZE_BITS, 1 << ROW_BITS)
        return self._arrays[array].slice(row, 1)

    def addresses(self, numbers: pa.Array) -> Numbers:
        """Return the addresses for a column of DuckDB's result."""
        found: Numbers = numbers.fill_null(_NULL).to_numpy()
        return found if self._by_rank is None else self._by_rank[found]

    def take(self, addresses: Numbers) -> pa.Array:
        """Return the values at some addresses."""
        return pa.concat_arrays([self._at(address) for address in addresses.tolist()])


class NumberedValues:
    """The plan and the inputs of one query, with numbers for long values."""

    def __init__(self, plan: SelectPlan, inputs: Mapping[str, pa.Table], duckdb: DuckdbRunner) -> None:
        self.plan, self.inputs = plan, dict(inputs)
        self.places: dict[int, _Values] = {}
        """The columns of the result that come as numbers."""
        self._duckdb = duckdb
        self._given = list(inputs.values())
        """Their memory counts as long as they exist."""
        self._owners = {column: name for name, table in inputs.items() for column in table.column_names}
        self._spool, self._kept_bytes_max = duckdb.spool(), duckdb.long_bytes_max

    async def compute_early(self, candidates: Sequence[str], parameters: Sequence[Datum]) -> list[str]:
        """Add the expressions over those of some columns that are long to the inputs, and return their names.  Raises their errors."""
        long = {name for name in candidates if await evaluate_in_thread(self._is_long, self.inputs[self._owners[name]].column(name))}
        self.plan, outputs = with_early_values(self.plan, long, self._owners)
        for output in outputs:
            owner = self._owners[output.name] = self._owners[min(column_names([output.value]))]
            sql = f"SELECT {duckdb_output(duckdb_sql(substitute_parameters(output.value, parameters)), output.value.type)} FROM {owner}"
            self._given.append(await self._duckdb.run(sql, {owner: self.inputs[owner]}, is_bounded=True))
            self.inputs[owner] = self.inputs[owner].append_column(output.name, self._given[-1].column(0))
        return [output.name for output in outputs]

    async def number(self, candidates: Sequence[str]) -> None:
        """Number those of some columns that have many long values, as far as the query allows.  Raises DiskFullError."""
        assert self.plan.gateway is not None, "a streaming plan keeps no rows in the engine"
        numbered: list[str] = []
        for passed in passed_columns(self.plan.gateway, candidates):
            if self._owners.keys() >= set(passed.sources) and await self._number(passed):
                numbered += passed.sources
        if numbered:
            self.plan = with_numbers(self.plan, numbered)

    async def _number(self, passed: PassedColumn) -> bool:
        columns = [self.inputs[self._owners[name]].column(name) for name in passed.sources]
        type_, *others = {each.type.value_type if pa.types.is_dictionary(each.type) else each.type for each in columns}
        if others or not await evaluate_in_thread(any, map(self._is_long, columns)):
            return False
        values, holding = _Values(type_), Holding()
        numbers: Iterator[Numbers] = (values.add(chunk) for column in columns for chunk in column.chunks)
        if passed.is_compared:
            if pa.types.is_list(type_) or not holding.cover(RANKED_BYTES * sum(map(len, columns))):
                return False
            numbers = iter(await evaluate_in_thread(values.ranks, await evaluate_in_thread(list, numbers)))
        for source, column in zip(passed.sources, columns):
            name, owner = number_name(source), self._owners[source]
            with self._spool.part(pa.schema({name: pa.int64()})) as part:
                for _ in range(column.num_chunks):
                    some = await evaluate_in_thread(numbers.__next__)
                    await part.add(pa.record_batch({name: pa.array(some, mask=some == _NULL)}))
                self.inputs[owner] = self.inputs[owner].append_column(name, part.table().column(0))
        self.places |= dict.fromkeys(passed.places, values)
        return True

    def _is_long(self, column: pa.ChunkedArray) -> bool:
        """Tell whether DuckDB should not keep a column's long values, if a join repeats them for the rows of the largest input."""
        repeats = max(map(len, self.inputs.values())) / max(len(column), 1)
        size = sum([int(sizes[sizes >= WIDE_BYTES].sum()) for sizes in map(_sizes, column.chunks)])
        return bool(size * repeats >= self._kept_bytes_max)

    async def batches(self, result: pa.Table, schema: pa.Schema) -> AsyncIterator[pa.RecordBatch]:
        """Yield the rows of DuckDB's result with their values, in the types of a schema."""
        for batch in batch_sizes.cut_all(result.to_batches(), rows_max=BATCH_ROWS_MAX):
            addresses = {place: values.addresses(batch.column(place)) for place, values in self.places.items()}
            for rows in _pieces(list(addresses.values())):
                arrays = batch.slice(rows.start, len(rows)).columns
                for place, values in self.places.items():
                    arrays[place] = await evaluate_in_thread(values.take, addresses[place][rows.start : rows.stop])
                limit_resident_pages()
                yield pa.RecordBatch.from_arrays([array.cast(field.type) for array, field in zip(arrays, schema)], schema=schema)


def _pieces(addresses: Sequence[Numbers]) -> Iterator[range]:
    sizes = (np.array(addresses) % (1 << SIZE_BITS) + 1).sum(axis=0) * SIZE_UNIT_BYTES
    return batch_sizes.pieces(range(len(sizes)), lambda rows: int(sizes[rows.start : rows.stop].sum()), batch_sizes.BATCH_BYTES)


def _sizes(array: pa.Array) -> Numbers:
    """Return the bytes of each value."""
    found: Numbers
    if pa.types.is_dictionary(array.type):
        found = pa.array(_sizes(array.dictionary)).take(array.indices).fill_null(0).to_numpy()
    elif pa.types.is_list(array.type):
        ends = pc.list_value_length(array).fill_null(0).to_numpy().cumsum(dtype=np.int64)
        found = np.diff(np.append(0, _sizes(array.flatten()).cumsum())[ends], prepend=0)
    elif pa.types.is_string(array.type) or pa.types.is_binary(array.type):
        found = pc.binary_length(array).fill_null(0).to_numpy().astype(np.int64)
    else:
        found = np.full(len(array), array.nbytes // max(len(array), 1))
    return found
