"""An open Parquet or Arrow file: the names and types of its columns, and its rows.

Invariants:
- Skipping row groups by their statistics is only an optimisation: if Arrow cannot, all are read.

Not here: several files as one table (`row_files`), and the logical types of Parquet (`parquet_types`).
"""

import contextlib
from collections.abc import Iterator, Sequence
from functools import cached_property
from itertools import accumulate, repeat
from typing import TYPE_CHECKING, Any, Protocol

import pyarrow as pa

from dsdb.errors import DataError, NotSupportedError, ProgrammingError
from dsdb.files.containers import content_of, seekable
from dsdb.files.locations import Location, known_fault
from dsdb.files.parquet_types import columns_of, is_by_duckdb, refuse_variants
from dsdb.files.predicate_pushdown import filter_of
from dsdb.storage.batch_sizes import fitting_rows

if TYPE_CHECKING:
    from dsdb.sql.parse.table_reads import Condition

_BATCH_ROWS_MAX = 65_536
_BUFFER_BYTES = 64 << 10
"""Read ahead in each column of a local Parquet file.  Without a buffer, Arrow reads the column of a whole row group."""
_DUCKDB_HINT = (
    "DuckDB writes two kinds of columns that only it can read.  Cast an array of fixed size with NULLs to a list, such as FLOAT[], "
    "and write 32-bit integers that are far apart with PARQUET_VERSION V1."
)


class TypedFile(Protocol):
    """An open file.  schema: as pyarrow reads it.  Methods raise DatabaseError, ValueError, ArrowException and OSError."""

    schema: pa.Schema

    def field(self, name: str) -> pa.Field:
        """Return a column with the type that its batches have."""

    def has_values(self, name: str) -> bool:
        """Tell whether a column may have other values than NULL."""

    def rows_min(self) -> int:
        """Return a lower bound of its rows that is cheap to find."""

    def batches(self, names: Sequence[str], conditions: "Sequence[Condition]", skipped: int) -> tuple[int, Iterator[pa.RecordBatch]]:
        """Read some columns.  Rows that cannot meet the conditions may be left out.

        skipped: number of unwanted rows at the beginning.  Returns how many of these are left out, and the batches.
        """


def open_typed(file: Location, file_format: str) -> TypedFile:
    """Open a Parquet or Arrow file.  Raises as the methods of `TypedFile` do."""
    return _ParquetFile(file) if file_format == "parquet" else _ArrowFile(file)


def _place_of(name: str, schema: pa.Schema, file: Location) -> int:
    """Return the position of a column, unless its name or type makes it unreadable.  Raises DatabaseError."""
    place: int = schema.get_field_index(name)
    if place < 0:
        raise ProgrammingError(f'{file.name} has more than one column "{name}"', sqlstate="42701", hint="Rename one of them.")
    # Unless pandas has registered the type, pyarrow gives the numbers that encode its values.
    if (schema.field(place).metadata or {}).get(b"ARROW:extension:name") == b"pandas.period":
        message = f'column "{name}" of {file.name} has the Arrow type pandas.period, which has no SQL type'
        raise NotSupportedError(message, sqlstate="0A000", hint="Convert it with to_timestamp(), or leave it out.")
    return place


class _ArrowFile:
    def __init__(self, file: Location) -> None:
        self._file = file
        self._batches: Iterator[pa.RecordBatch]
        if content_of(file).read(6) == b"ARROW1":
            try:
                whole = pa.ipc.open_file(seekable(file))
            except pa.ArrowInvalid as error:
                raise ValueError(f"it is damaged or incomplete: {error}") from None
            self.schema, self._batches = whole.schema, map(whole.get_batch, range(whole.num_record_batches))
        else:
            stream = pa.ipc.open_stream(content_of(file))
            self.schema, self._batches = stream.schema, stream

    def field(self, name: str) -> pa.Field:
        return self.schema.field(_place_of(name, self.schema, self._file))

    def has_values(self, name: str) -> bool:
        return any(batch.column(name).null_count < batch.num_rows for batch in _ArrowFile(self._file)._batches)

    def rows_min(self) -> int:
        return 0

    def batches(self, names: Sequence[str], conditions: "Sequence[Condition]", skipped: int) -> tuple[int, Iterator[pa.RecordBatch]]:
        return 0, (batch.select(names) for batch in self._batches)


class _ParquetFile:
    def __init__(self, file: Location) -> None:
        self._file = file
        self._source = seekable(file)
        # Spark writes 96-bit timestamps.  Read them as microseconds, because many overflow as nanoseconds, the default.
        self._parquet = self._opened("us")
        self.schema = self._parquet.schema_arrow
        self._columns = columns_of(self._parquet)

    def _opened(self, unit_of_96_bits: str) -> Any:
        import pyarrow.parquet as pq

        buffering = {"pre_buffer": self._file.is_object, "buffer_size": _BUFFER_BYTES}
        return pq.ParquetFile(self._source, coerce_int96_timestamp_unit=unit_of_96_bits, **buffering)

    @cached_property
    def _groups(self) -> list[Any]:
        return [self._parquet.metadata.row_group(at) for at in range(self._parquet.num_row_groups)]

    def field(self, name: str) -> pa.Field:
        place = _place_of(name, self.schema, self._file)
        refuse_variants(self._parquet, self.schema.field(place), self._file.name)
        return self._columns[place].field()

    def has_values(self, name: str) -> bool:
        leaf = self._columns[self.schema.get_field_index(name)].leaves[0]
        if any(getattr(group.column(leaf).statistics, "has_min_max", False) for group in self._groups):
            return True
        return any(batch.column(0).null_count < batch.num_rows for batch in self.batches([name], (), 0)[1])

    def rows_min(self) -> int:
        return int(self._parquet.metadata.num_rows)

    def batches(self, names: Sequence[str], conditions: "Sequence[Condition]", skipped: int) -> tuple[int, Iterator[pa.RecordBatch]]:
        ends = [end for end in accumulate(group.num_rows for group in self._groups) if end <= skipped]
        groups = [group for group in self._matching_groups(names, conditions) if group >= len(ends)]
        return ends[-1] if ends else 0, self._restored(names, groups)

    def _matching_groups(self, names: Sequence[str], conditions: "Sequence[Condition]") -> Sequence[int]:
        """Return the row groups that may have matching rows, which the file's footer shows."""
        plain = [self.schema.field(name) for name in names if self._columns[self.schema.get_field_index(name)].is_plain]
        if (chosen := filter_of(conditions, pa.schema(plain))) is not None:
            from pyarrow import dataset

            with contextlib.suppress(pa.ArrowException):
                return [group.id for group in dataset.ParquetFileFormat().make_fragment(self._source).subset(chosen).row_groups]
        return range(len(self._groups))

    def _restored(self, names: Sequence[str], groups: Sequence[int]) -> Iterator[pa.RecordBatch]:
        if not names:
            # Only the number of rows counts.
            rows = pa.table({"": pa.nulls(sum(self._groups[group].num_rows for group in groups))})
            yield from (batch.select([]) for batch in rows.to_batches(_BATCH_ROWS_MAX))
            return
        columns = {name: self._columns[self.schema.get_field_index(name)] for name in names}
        rows_max = parquet_batch_rows(self._parquet, None if list(names) == self.schema.names else names)
        stamps = [name for name, column in columns.items() if column.has_96_bits]
        # Arrow ends a batch where a dictionary changes, so both readers need these columns to stay in step.
        twice = [name for name, column in columns.items() if column.has_96_bits or column.has_dictionary]
        exact: Iterator[Any] = self._read(self._opened("ns"), twice, groups, rows_max) if stamps else repeat(None)
        for batch, other in zip(self._read(self._parquet, names, groups, rows_max), exact):
            arrays = [column.restored(batch.column(name), other[name] if name in stamps else None) for name, column in columns.items()]
            yield pa.record_batch(arrays, names=names)

    def _read(self, parquet: Any, names: Sequence[str], groups: Sequence[int], rows_max: int) -> Iterator[Any]:
        # Arrow fetches an object in few requests, and keeps their bytes until the end of the call.
        for some in [[group] for group in groups] if self._file.is_object else [groups]:
            try:
                yield from parquet.iter_batches(rows_max, row_groups=some, columns=names)
            except (pa.ArrowInvalid, OSError) as error:
                raise self._damage(names, some, error) or error from None

    def _damage(self, names: Sequence[str], groups: Sequence[int], error: Exception) -> DataError | None:
        """Return an error that names the column which Arrow cannot decode; None if that is not the problem."""
        if known_fault(self._file.name, error) is not None:
            return None
        for name in names:
            try:
                for _ in self._parquet.iter_batches(parquet_batch_rows(self._parquet, [name]), row_groups=groups, columns=[name]):
                    pass
            except pa.ArrowInvalid, OSError:
                hint = _DUCKDB_HINT if is_by_duckdb(self._parquet) else None
                message = f'{self._file.name} cannot be read as parquet: column "{name}" has invalid data: {error}'
                return DataError(message, sqlstate="22000", hint=hint)
        return None


def parquet_batch_rows(parquet: Any, columns: Sequence[str] | None = None) -> int:
    """Return the rows in a batch of all or some columns of a Parquet file, by the size of the rows in its widest row group."""
    prefixes = tuple([f"{name}." for name in columns or ()])
    leaves = [at for at in range(len(parquet.schema)) if prefixes and f"{parquet.schema.column(at).path}.".startswith(prefixes)]

    def size_of(group: Any) -> int:
        return int(sum([group.column(at).total_uncompressed_size for at in leaves]) or group.total_byte_size)

    groups = map(parquet.metadata.row_group, range(parquet.num_row_groups))
    return fitting_rows(1, max([size_of(each) / each.num_rows for each in groups if each.num_rows], default=0), _BATCH_ROWS_MAX)
