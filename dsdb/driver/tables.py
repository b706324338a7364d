"""Tables of a Python program that are sent to a node: Arrow tables and readers, data frames and data sets.

    objects with __arrow_c_stream__ or __arrow_c_array__      pyarrow, Polars, DuckDB, …
    pandas.DataFrame                                          its index only if wanted; dicts become JSONB
    pyarrow.dataset.Dataset, Scanner                          read while it is sent
    pyarrow.RecordBatchReader                                 read while it is sent, only once

Invariants:
- Only a few batches of a streaming source are in memory.
- A column without an SQL type, and a value that does not fit, raise an error that names the column (`dsdb.sql.rows.arrow_input`).
"""

import re
import sys
import uuid
import warnings
from collections.abc import Iterator, Sequence
from types import FrameType
from typing import TYPE_CHECKING, Any

from dsdb.errors import DataError, ProgrammingError, translating_sql_errors
from dsdb.large_imports import deferrable_imports
from dsdb.sql.types.sql_type import DATE, TIME, TIMESTAMP

with deferrable_imports():
    from dsdb.storage import batch_sizes

if TYPE_CHECKING:
    import pyarrow as pa

    from dsdb.sql.rows.client_tables import Columns

_UTC = frozenset({"utc", "etc/utc", "gmt", "etc/gmt", "zulu", "z", "+00:00", "-00:00"})
_WITHOUT_ZONE = frozenset(map(str, (DATE, TIME, TIMESTAMP)))
_CHUNK_ROWS_MIN = 1_024
_CAPSULES = ("__arrow_c_stream__", "__arrow_c_array__")


def is_table(value: object) -> bool:
    """Return whether a value is a table.  Checks only its type, and imports no library."""
    kind = type(value)
    if kind.__module__.startswith(("pandas.", "polars.")) and kind.__name__ == "Series":
        return False
    if kind.__module__.startswith("pyarrow") and kind.__name__.endswith(("Array", "Scalar")):
        return False
    if any(hasattr(kind, name) for name in _CAPSULES):
        return True
    return (kind.__module__.split(".")[0], kind.__name__) in (("pandas", "DataFrame"), ("polars", "LazyFrame")) or _is_dataset(value)


def _is_dataset(value: object) -> bool:
    return any(base.__module__ == "pyarrow._dataset" and base.__name__ in ("Dataset", "Scanner") for base in type(value).__mro__)


class TableSource:
    """A table to send.

    columns: names and SQL types.  rows_sent: number of rows that `pieces` has returned.  what: name of the table in error messages.
    """

    def __init__(
        self,
        value: Any,
        *,
        what: str = "the table",
        index: bool | None = None,
        keep_types: bool = False,
        truncate_nanoseconds: bool = False,
    ) -> None:
        """Open a table and read its schema, but no rows of a streaming source.  Options are as in `adbc_ingest`.  Raises DatabaseError."""
        import pyarrow as pa

        from dsdb.sql.rows.arrow_encodings import decoded_schema
        from dsdb.sql.rows.arrow_input import columns_of

        self.what = what
        self.warnings: list[str] = []
        self.rows_sent = 0
        self._truncates = truncate_nanoseconds
        self._table, self._reader = _opened(value, pa, index, keep_types)
        self._dataset = value if _is_dataset(value) and hasattr(value, "scanner") else None
        schema = self._reader.schema if self._table is None else self._table.schema
        with translating_sql_errors():
            self.send_as(columns_of(schema, what=what))
        self.arrow_schema: pa.Schema = decoded_schema(schema)

    def send_as(self, columns: "Columns") -> None:
        """Set the names and SQL types that the columns are sent with."""
        from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema

        self.columns = columns
        self._schema = arrow_schema([ResultColumn(name, sql_type) for name, sql_type in columns])

    @property
    def table(self) -> "pa.Table | None":
        """All rows, unless the source streams."""
        return self._table

    @property
    def is_rereadable(self) -> bool:
        """Whether the table can be read more than once."""
        return self._table is not None

    def only(self, names: Sequence[str] | None) -> None:
        """Keep only the columns with these names in lower case, or all for None.  At least one stays, because it carries the row count."""
        import pyarrow as pa

        kept = [name for name, _ in self.columns if names is None or name.lower() in names] or [self.columns[0][0]]
        if len(kept) == len(self.columns):
            return
        if self._table is not None:
            self._table = self._table.select(kept)
        elif self._dataset is not None:
            self._reader = _scanned(self._dataset.scanner(columns=kept))
        else:
            batches = (batch.select(kept) for batch in self._reader)
            self._reader = pa.RecordBatchReader.from_batches(_selected(self._reader.schema, kept), batches)
        self.columns = tuple(column for column in self.columns if column[0] in kept)
        self._schema = _selected(self._schema, kept)

    def pieces(self) -> "Iterator[pa.RecordBatch]":
        """Yield the rows as batches of the size of a message, with the exact Arrow types of the columns.  Raises DatabaseError."""
        import pyarrow as pa

        from dsdb.sql.rows.arrow_encodings import decoded
        from dsdb.sql.rows.arrow_input import convert_batch, without_nanoseconds
        from dsdb.sql.rows.nested_leaves import with_leaves

        self.rows_sent = 0
        batches = self._reader if self._table is None else self._table.to_batches()
        bytes_max = batch_sizes.message_bytes(len(self.columns))
        try:
            for batch in batches:
                for part in batch_sizes.cut(batch, bytes_max):
                    if self._truncates:
                        truncated = [with_leaves(decoded(each), without_nanoseconds) for each in part.columns]
                        part = pa.record_batch(truncated, part.schema.names)
                    with translating_sql_errors():
                        plain = convert_batch(part, self.columns, self._schema, first_row=self.rows_sent + 1, what=self.what)
                    # Converting dictionaries to plain text may have enlarged the batch.
                    yield from [plain] if plain.schema.equals(part.schema) else batch_sizes.cut(plain, bytes_max)
                    self.rows_sent += part.num_rows
        except (pa.ArrowException, OSError) as error:
            raise DataError(f"{self.what} cannot be read behind row {self.rows_sent}: {error}", sqlstate="22000") from error


def _scanned(scanner: Any) -> "pa.RecordBatchReader":
    """Return a reader that starts its scan only when a batch is wanted, because a scan reads far ahead."""
    import pyarrow as pa

    def batches() -> "Iterator[pa.RecordBatch]":
        yield from scanner.to_reader()

    return pa.RecordBatchReader.from_batches(scanner.projected_schema, batches())


def _selected(schema: "pa.Schema", names: list[str]) -> "pa.Schema":
    import pyarrow as pa

    return pa.schema([schema.field(name) for name in names])


def time_zones(schema: "pa.Schema") -> "dict[str, str]":
    """Return the time zones of columns, by name, except UTC."""
    zones = {field.name: getattr(field.type, "tz", None) for field in schema}
    return {name: zone for name, zone in zones.items() if zone is not None and zone.lower() not in _UTC}


def check_zone(name: str, zone: str | None, column_type: str) -> None:
    """Raise DataError if times with a time zone would be stored in a column without one, where they would become times of UTC."""
    if zone is not None and re.sub(r"\(\d\)", "", column_type) in _WITHOUT_ZONE:
        raise DataError(
            f'column "{name}" has times of the zone {zone}, and the type {column_type} has no zone: they would become times of UTC',
            sqlstate="22008",
            hint="Use a column of type TIMESTAMPTZ, or convert them to UTC or to times without a zone.",
        )


def _opened(value: Any, pa: Any, index: bool | None, keep_types: bool) -> "tuple[pa.Table | None, Any]":
    """Return a table, or a reader for a streaming source; the other is None.  Raises DatabaseError."""
    module = type(value).__module__.split(".")[0]
    try:
        if isinstance(value, pa.Table):
            return value, None
        if isinstance(value, pa.RecordBatch):
            return pa.Table.from_batches([value]), None
        if isinstance(value, pa.RecordBatchReader):
            return None, value
        if module == "dsdb" and hasattr(value, "fetch_record_batch"):
            # A cursor's own stream would round numbers.
            return None, value.fetch_record_batch()
        # A subclass exports itself, with its index, unless the caller decides.
        is_decided = index is not None or keep_types
        if module == "pandas" or (is_decided and any(base.__module__.split(".")[0] == "pandas" for base in type(value).__mro__)):
            return _pandas_table(_with_index(value, index, keep_types), keep_types), None
        if module == "polars" and type(value).__name__ == "LazyFrame":
            raise ProgrammingError("a LazyFrame has no rows yet", hint="Call .collect() on it.")
        if _is_dataset(value):
            scanner = value.scanner() if hasattr(value, "scanner") else value
            return None, _scanned(scanner)
        if hasattr(value, "__arrow_c_stream__"):
            # A data frame can be read again, a reader cannot.  Only the former has a length.
            reader = pa.RecordBatchReader.from_stream(value)
            return (reader.read_all(), None) if hasattr(value, "__len__") else (None, reader)
        if hasattr(value, "__arrow_c_array__"):
            return pa.Table.from_batches([pa.record_batch(value)]), None
    except (pa.ArrowException, TypeError, ValueError) as error:
        raise DataError(f"a {type(value).__name__} cannot be read as a table: {error}", sqlstate="22000") from error
    kind = f"{type(value).__module__}.{type(value).__qualname__}"
    raise ProgrammingError(
        f"a value of type {kind} is no table", hint="Give an Arrow table or reader, a data frame of pandas or Polars, or a data set."
    )


def _with_index(frame: Any, index: bool | None, keep_types: bool) -> Any:
    """Return a frame with its index as the first columns if that is wanted.  Warn if data is lost and the caller has not decided."""
    if index is False:
        return frame
    if frame.ndim != 2:
        raise TypeError("call .reset_index() or .to_frame() on it")
    levels = dict(enumerate(map(frame.index.get_level_values, range(frame.index.nlevels))))
    levels = {place: level for place, level in levels.items() if not _is_column(level, frame)}
    # Integers without a name are the numbers of rows, as a filter or a sort leaves them.
    lost = [level.name for level in levels.values() if level.name is not None or (len(level) and level.dtype.kind not in "iu")]
    if index or (keep_types and lost):
        # Numbers could be taken for the names of levels.
        named = frame.rename_axis([None if name is None else str(name) for name in frame.index.names])
        return named.reset_index(list(levels)) if levels else frame
    if lost:
        names = ", ".join("unnamed" if name is None else f'"{name}"' for name in lost)
        _warn_caller(
            f"the index of the data frame ({names}) is not sent: keep it with frame.reset_index() or adbc_ingest(…, index=True), "
            "or drop it with frame.reset_index(drop=True) or index=False"
        )
    return frame


def _is_column(level: Any, frame: Any) -> bool:
    """Return whether a level of the index repeats a column, as after `set_index(…, drop=False)`."""
    import pandas as pd

    return any(name == level.name and level.equals(pd.Index(frame.iloc[:, place])) for place, name in enumerate(frame.columns))


def _warn_caller(message: str) -> None:
    """Warn at the user's line, because Python shows a warning only once for each line."""
    frame: FrameType | None = sys._getframe()
    level = 1
    while frame is not None and str(frame.f_globals.get("__name__", "")).startswith("dsdb."):
        frame, level = frame.f_back, level + 1
    warnings.warn(message, stacklevel=level)


def _pandas_table(frame: Any, keeps_structs: bool) -> "pa.Table":
    """Convert a data frame.  Columns with dicts become JSON texts, because a struct would give all dicts the same keys and types."""
    import pandas as pd
    import pyarrow as pa

    from dsdb.sql.rows.nested_values import JSON_TEXTS, json_text

    places = [place for place, kind in enumerate(frame.dtypes) if kind == "object" and _has_dicts(frame.iloc[:, place])]
    places = [place for place in places if not (keeps_structs and _are_structs(frame.iloc[:, place]))]
    frame = frame.copy(deep=False)
    for place, kind in enumerate(frame.dtypes):
        if kind == "object" and _has_uuid_lists(column := frame.iloc[:, place]):
            # pyarrow converts single UUIDs, but not their lists.
            lists = [None if is_null else [getattr(item, "bytes", item) for item in items] for items, is_null in zip(column, column.isna())]
            frame.isetitem(place, pd.arrays.ArrowExtensionArray(pa.array(lists, pa.list_(pa.binary(16)))))
    for place in places:
        column = frame.iloc[:, place]
        texts = [None if is_null else json_text(value) for value, is_null in zip(column, column.isna())]
        frame.isetitem(place, pd.Series(texts, index=frame.index, dtype=object))
    table = pa.Table.from_pandas(frame, preserve_index=False)
    for place in places:
        table = table.set_column(place, table.field(place).with_metadata(JSON_TEXTS), table.column(place))
    # `concat` leaves a chunk for each of its frames, and each chunk would be a message.
    is_scattered = any((column.num_chunks - 1) * _CHUNK_ROWS_MIN > len(column) for column in table.columns)
    return table.combine_chunks() if is_scattered else table


def _has_uuid_lists(column: Any) -> bool:
    """Return whether a column has lists, and the first of their items is a UUID."""
    import numpy as np

    for items in column:
        if isinstance(items, list | np.ndarray):
            if (first := next((item for item in items if item is not None), None)) is not None:
                return isinstance(first, uuid.UUID)
        elif items is not None:
            break
    return False


def _are_structs(column: Any) -> bool:
    """Return whether all dicts of a column have the same keys and types, so that structs hold them unchanged."""
    import pyarrow as pa

    from dsdb.sql.rows.nested_values import json_text

    values = column.dropna().tolist()
    try:
        return json_text(pa.array(values, from_pandas=True).to_pylist()) == json_text(values)
    except pa.ArrowException, OverflowError:
        return False


def _has_dicts(column: Any) -> bool:
    import pandas as pd

    def has_dict(value: object) -> bool:
        return isinstance(value, dict) or (isinstance(value, list | tuple) and any(map(has_dict, value)))

    return pd.api.types.infer_dtype(column) in ("mixed", "mixed-integer") and any(map(has_dict, column))
