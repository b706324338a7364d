"""Keeps long values, and the texts of large scans, out of DuckDB.  It works on their numbers, and the result gets the values.

    inputs, in memory or in a file ─┬─ short values, and a number for each long one ─▶ DuckDB ─▶ numbers ─┐
                                    └─ long values ───────────────────────────────────────────────────────┴─▶ batches of the result

DuckDB works on thousands of rows at once, whatever their size.  So it cannot spill rows of 100 kB, and would run out of memory.
It also converts each text of its inputs, even in rows that it drops next.  That is most of the time of `SELECT * … ORDER BY … LIMIT 5`.

A number is a value's *address*: its array, its row there, and its size.  If the query compares the values, it is their rank instead.
Short texts have *row numbers*, which cost nothing to make.  Only the rows of the result get addresses (late materialisation).

Invariants:
- NULL has no number.  Ranks compare as the bytes of their values do.

Not here: the columns for which numbers suffice (`dsdb.sql.plan.runs.passed_columns`).
"""

from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from functools import cmp_to_key, partial
from itertools import groupby, pairwise
from typing import TypeAlias, cast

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
from dsdb.sql.resources.worker_thread import evaluate_in_thread, run_in_thread_if_heavy
from dsdb.storage import batch_sizes
from dsdb.storage.datum import Datum

Numbers: TypeAlias = npt.NDArray[np.int64]

ROW_BITS, SIZE_BITS, SIZE_UNIT_BYTES = 24, 16, 256
"""The lower fields of an address."""
BATCH_ROWS_MAX = 8_192
PREFIX_BYTES, RANKED_BYTES = 64, 300
"""The beginning of a value that stays in memory while it is ranked, and all memory for it."""
MANY_ROWS_MIN, JOINED_BYTES = 8_192, 32 << 20
"""Each batch of a result may visit all arrays.  For so many rows it costs less to join these first, to arrays of about this size."""
_NULL = 0
"""The address of NULL."""


class _Values:
    """The values of one passed column."""

    def __init__(self, type_: pa.DataType) -> None:
        self._arrays = [pa.nulls(1, type_)]
        self._by_rank: Numbers | None = None
        """The address for each rank, if the numbers are ranks."""
        self._starts: Numbers | None = None
        """The number of the first row of each array, if the numbers are row numbers."""
        self._holding = Holding()
        """The memory of the arrays that were joined."""

    def add(self, array: pa.Array) -> Numbers:
        """Add values, and return their addresses."""
        if pa.types.is_dictionary(array.type):
            found: Numbers = pa.array(self.add(array.dictionary)).take(array.indices).fill_null(_NULL).to_numpy()
            return found
        places = (len(self._arrays) << ROW_BITS) + np.arange(len(array))
        self._arrays += [array.slice(begin, 1 << ROW_BITS) for begin in range(0, len(array), 1 << ROW_BITS)]
        addresses = _addresses(places, _sizes(array))
        return np.where(array.is_valid().to_numpy(zero_copy_only=False), addresses, _NULL)

    def set_rows(self, arrays: Sequence[pa.Array]) -> None:
        """Let the numbers count the rows of some arrays of texts or bytes, from 1."""
        self._arrays[1:] = [array.slice(begin, 1 << ROW_BITS) for array in arrays for begin in range(0, len(array), 1 << ROW_BITS)]
        self._starts = np.cumsum([0, *map(len, self._arrays[:-1])])

    def join_arrays(self) -> None:
        """Copy small arrays to larger ones, if the numbers are row numbers and there is memory for it."""
        arrays = self._arrays[1:]
        sizes = [array.nbytes for array in arrays]
        if self._starts is not None and len(arrays) > 1 and self._holding.cover(sum(sizes)):
            runs = batch_sizes.pieces(range(len(arrays)), lambda run: sum(sizes[run.start : run.stop]), JOINED_BYTES)
            self.set_rows([pa.concat_arrays(arrays[run.start : run.stop]) for run in runs])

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
        if self._starts is None:
            return found if self._by_rank is None else self._by_rank[found]
        arrays = np.searchsorted(self._starts, found, side="right") - 1
        rows, sizes = found - self._starts[arrays], np.zeros(len(found), np.int64)
        for array, places in _groups(arrays):
            sizes[places] = _sizes_at(self._arrays[array], rows[places])
        return _addresses((arrays << ROW_BITS) + rows, sizes)

    def take(self, addresses: Numbers) -> pa.Array:
        """Return the values at some addresses."""
        arrays, rows = np.divmod(addresses >> SIZE_BITS, 1 << ROW_BITS)
        groups = _groups(arrays)
        parts = [self._arrays[array].take(rows[places]) for array, places in groups]
        if len(parts) == 1:
            return parts[0]
        return pa.concat_arrays(parts).take(np.concatenate([places for _, places in groups]).argsort())


class NumberedValues:
    """The plan and the inputs of one query, with numbers in place of values."""

    def __init__(self, plan: SelectPlan, inputs: Mapping[str, pa.Table], duckdb: DuckdbRunner) -> None:
        self.plan, self.inputs = plan, dict(inputs)
        self.places: dict[int, _Values] = {}
        """The columns of the result that come as numbers."""
        self.has_long_values = False
        """Whether any of these has long values."""
        self._duckdb, self._holding = duckdb, Holding()
        self._row_numbers = np.arange(0, dtype=np.int32)
        """1, 2, 3, …  All columns of row numbers share this memory."""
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

    async def number(self, candidates: Sequence[str], texts: Sequence[str] = ()) -> None:
        """Number those of some columns that have many long values, and some columns of texts, as far as the query allows.

        Raises DiskFullError.
        """
        assert self.plan.gateway is not None, "a streaming plan keeps no rows in the engine"
        numbered: list[str] = []
        for passed in await _planned(self.plan, "passed columns", partial(passed_columns, self.plan.gateway), [*candidates, *texts]):
            if not self._owners.keys() >= (sources := set(passed.sources)):
                continue
            is_long = not sources.isdisjoint(candidates) and await self._number_long(passed)
            self.has_long_values |= is_long
            if is_long or (not sources.isdisjoint(texts) and self._number_rows(passed)):
                numbered += passed.sources
        if numbered:
            self.plan = await _planned(self.plan, "with numbers", partial(with_numbers, self.plan), numbered)

    def _number_rows(self, passed: PassedColumn) -> bool:
        columns = [self.inputs[self._owners[name]].column(name) for name in passed.sources]
        count, (type_, *others) = sum(map(len, columns)), {each.type for each in columns}
        if passed.is_compared or passed.is_read or not passed.places or others or count >= np.iinfo(np.int32).max:
            return False
        if count > len(self._row_numbers):
            if not self._holding.cover(self._row_numbers.itemsize * count):
                return False
            self._row_numbers = np.arange(1, count + 1, dtype=np.int32)
        begin = 0
        for source, column in zip(passed.sources, columns):
            validity = pa.concat_arrays(column.is_valid().chunks).buffers()[1] if column.null_count else None
            numbers = pa.Array.from_buffers(pa.int32(), len(column), [validity, pa.py_buffer(self._row_numbers[begin:])])
            owner, begin = self._owners[source], begin + len(column)
            self.inputs[owner] = self.inputs[owner].append_column(number_name(source), numbers)
        values = _Values(type_)
        values.set_rows([chunk for column in columns for chunk in column.chunks])
        self.places |= dict.fromkeys(passed.places, values)
        return True

    async def _number_long(self, passed: PassedColumn) -> bool:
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
                self.inputs[owner] = self.inputs[owner].append_column(name, (await part.finish()).column(0))
        self.places |= dict.fromkeys(passed.places, values)
        return True

    def _is_long(self, column: pa.ChunkedArray) -> bool:
        """Tell whether DuckDB should not keep a column's long values, if a join repeats them for the rows of the largest input."""
        repeats = max(map(len, self.inputs.values())) / max(len(column), 1)
        size = sum([int(sizes[sizes >= WIDE_BYTES].sum()) for sizes in map(_sizes, column.chunks)])
        return bool(size * repeats >= self._kept_bytes_max)

    async def batches(self, result: pa.Table, schema: pa.Schema) -> AsyncIterator[pa.RecordBatch]:
        """Yield the rows of DuckDB's result with their values, in the types of a schema."""
        for values in dict.fromkeys(self.places.values()) if len(result) >= MANY_ROWS_MIN else ():
            await evaluate_in_thread(values.join_arrays)
        for batch in batch_sizes.cut_all(result.to_batches(), rows_max=BATCH_ROWS_MAX):
            addresses = {place: values.addresses(batch.column(place)) for place, values in self.places.items()}
            for rows in _pieces(list(addresses.values())):
                arrays = batch.slice(rows.start, len(rows)).columns
                for place, values in self.places.items():
                    arrays[place] = await evaluate_in_thread(values.take, addresses[place][rows.start : rows.stop])
                limit_resident_pages()
                yield pa.RecordBatch.from_arrays([array.cast(field.type) for array, field in zip(arrays, schema)], schema=schema)

    async def table(self, result: pa.Table, schema: pa.Schema) -> pa.Table:
        """Return all batches, so that a client that reads slowly does not keep the inputs in memory.  Raises DiskFullError."""
        is_small = result.get_total_buffer_size() <= batch_sizes.BATCH_BYTES
        with self._spool.part(schema) as part:
            async for batch in self.batches(result.combine_chunks() if is_small else result, schema):
                await part.add(batch)
            return await part.finish()


async def _planned[T](plan: SelectPlan, key: str, make: Callable[[list[str]], T], names: list[str]) -> T:
    """Return a result of planning for some columns.  The plan keeps the last one, and so the texts that were printed of it."""
    kept = plan.memos.get(key)
    # Changed copies of a plan may share its memos.
    if isinstance(kept, tuple) and kept[0] is plan.gateway and kept[1] is plan.leaves and kept[2] == names:
        return cast(T, kept[3])
    made = await run_in_thread_if_heavy(make, names)
    plan.memos[key] = plan.gateway, plan.leaves, names, made
    return made


def _addresses(places: Numbers, sizes: Numbers) -> Numbers:
    found: Numbers = places << SIZE_BITS | np.minimum(sizes // SIZE_UNIT_BYTES, (1 << SIZE_BITS) - 1)
    return found


def _groups(numbers: Numbers) -> list[tuple[int, Numbers]]:
    """Return each distinct number with its positions."""
    order = numbers.argsort(kind="stable")
    edges = np.flatnonzero(np.diff(numbers[order], prepend=-1, append=-1)).tolist()
    return [(int(numbers[order[begin]]), order[begin:end]) for begin, end in pairwise(edges)]


def _pieces(addresses: Sequence[Numbers]) -> Iterator[range]:
    sizes = (np.array(addresses) % (1 << SIZE_BITS) + 1).sum(axis=0) * SIZE_UNIT_BYTES
    return batch_sizes.pieces(range(len(sizes)), lambda rows: int(sizes[rows.start : rows.stop].sum()), batch_sizes.BATCH_BYTES)


def _sizes_at(array: pa.Array, rows: Numbers) -> Numbers:
    """Return the bytes of some values of an array of texts or bytes, without visiting the others."""
    offsets = np.frombuffer(array.buffers()[1], np.int32, len(array) + 1, 4 * array.offset)
    found: Numbers = (offsets[rows + 1] - offsets[rows]).astype(np.int64)
    return found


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
