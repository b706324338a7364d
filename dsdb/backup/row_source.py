"""Reads the rows that a table had at a moment, with all its columns: those of a copy, replaced by later versions.

    copy, by key       k1 k2 k3 │ k4 k5 …      ─▶  drop rows whose key has later versions  ─▶  rows
    changes, by key    k2 k2 k9 …              ─▶  newest version of each key, unless it was deleted  ─┘

Invariants:
- Both are in the order of keys, so only the changed keys of one file of the copy are in memory.
- A column is found in files by its id, and a label by the name that it had when the file was written.
- No value is computed again, or checked against a constraint.  Values of oid types get the new oids of their objects.

All methods block, so call them in a worker thread.
"""

from collections.abc import Iterator, Sequence

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.backup.chain import Files, Rows
from dsdb.backup.manifest import IS_DELETED, KEY, WRITTEN_AT, SavedColumn, TableFile
from dsdb.backup.new_oids import NewOids
from dsdb.backup.table_files import read_rows
from dsdb.files.client_columns import given_type
from dsdb.sql.catalog.code.named_types import types_within, with_each_type
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.released.later_characters import ADDED_CAPITAL
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.errors import DataCorruptedError
from dsdb.sql.execute.writes.column_casts import ColumnConverter
from dsdb.sql.rows.arrow_input import columns_of, convert_batch
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema
from dsdb.sql.rows.row_structs import as_texts
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.record_format import shape_of
from dsdb.sql.types.sql_type import UNKNOWN, SqlType
from dsdb.storage.encoding.row_arrow import arrow_type, datums_to_arrow
from dsdb.storage.encoding.row_codec import decode_datum


class RowSource:
    """The rows of one table."""

    def __init__(self, rows: Rows, old: TableDescriptor, new: TableDescriptor, oids: NewOids, *, has_other_cases: bool) -> None:
        """old: the table in the backup; new: the restored one, which has the same columns.

        has_other_cases: the saved keys may follow a later version of Unicode.
        """
        self._has_other_cases = has_other_cases
        self.may_miss_deletions = False
        """Whether a row was kept that may have had another key.  A deletion has only its key, so nothing tells."""
        self._oids = oids
        self._copy = rows.copy
        self._old = old
        self._new = new
        self._changes = [_Versions(files, rows.until) for files in rows.changes]
        self._key_prefix = bytes.fromhex(rows.copy.saved.files[0].start)

    def batches(self, files: Sequence[TableFile]) -> Iterator[pa.RecordBatch]:
        """Yield the rows between the keys of the next files of the copy.  Raises DatabaseError, SqlErrors."""
        for file in files:
            changed: list[pa.Array] = []
            for keys, newest in self._changed_before(bytes.fromhex(file.end)):
                changed += [keys] if file.rows else []
                for versions, batch in newest:
                    columns = self._columns(versions.files, batch)
                    changed += [self._keys(columns)] if file.rows and self._has_other_cases else []
                    yield self._for_new(columns)
            replaced = pa.concat_arrays(changed) if changed else None
            for batch in read_rows(self._copy.folder, file, None):
                columns = self._columns(self._copy, batch)
                whole = self._for_new(columns)
                yield whole if replaced is None else whole.filter(self._are_kept(self._keys(columns), replaced))

    def _are_kept(self, keys: pa.Array, replaced: pa.Array) -> pa.Array:
        are_kept = pc.invert(pc.is_in(keys, value_set=replaced))
        if self._has_other_cases and ADDED_CAPITAL.search(b"".join(keys.filter(are_kept).to_pylist()).decode(errors="replace")):
            self.may_miss_deletions = True
        return are_kept

    def _changed_before(self, end: bytes) -> Iterator[tuple[pa.Array, list[tuple["_Versions", pa.RecordBatch]]]]:
        """Yield the keys below `end` that have versions, and the newest row of each that is not deleted, about a batch at a time."""
        bound = b""
        while self._changes and bound < end:
            bound = min([end, *[last + b"\0" for versions in self._changes if (last := versions.last_key()) is not None]])
            seen: set[bytes] = set()
            newest = [(versions, batch) for versions in reversed(self._changes) for batch in versions.newest(bound, seen)]
            if seen:
                yield pa.array(sorted(seen), pa.binary()), newest

    def _columns(self, files: Files, batch: pa.RecordBatch) -> list[pa.Array]:
        """Return the columns of the old table, as they are stored."""
        saved = {column.column_id: column for column in files.saved.stored}
        columns = []
        for column in self._old.columns:
            layout = layout_column(column.column_id, column.type)
            if column.column_id in saved:
                columns.append(stored_values(batch, saved[column.column_id]).cast(arrow_type(layout)))
            else:
                initial = None if column.initial is None else decode_datum(layout, column.initial)
                columns.append(datums_to_arrow(layout, [initial] * batch.num_rows))
        return columns

    def _keys(self, columns: Sequence[pa.Array]) -> pa.Array:
        """Return the keys that rows had in the old table."""
        rows = rows_of(self._old)
        length = len(rows.prefix)
        return pa.array([self._key_prefix + key[length:] for key in rows.keys_of([columns[at] for at in rows.key_positions])], pa.binary())

    def _for_new(self, columns: Sequence[pa.Array]) -> pa.RecordBatch:
        arrays = [_relabelled(array, old.type, new.type) for array, old, new in zip(columns, self._old.columns, self._new.columns)]
        return self._oids.batch(self._new, arrays)


class _Versions:
    """Reads the versions in the files of one incremental backup: by key, and those of a key from the newest to the oldest."""

    def __init__(self, files: Files, until: int) -> None:
        self.files = files
        self._until = until
        self._batches = (batch for file in files.saved.files for batch in read_rows(files.folder, file, None) if batch.num_rows)
        self._rest: pa.RecordBatch | None = None

    def last_key(self) -> bytes | None:
        """Return the last key of the next batch; None at the end."""
        self._rest = next(self._batches, None) if self._rest is None else self._rest
        return None if self._rest is None else bytes(self._rest.column(KEY)[-1].as_py())

    def newest(self, end: bytes, seen: set[bytes]) -> Iterator[pa.RecordBatch]:
        """Yield the newest row of each next key below `end`, unless it is deleted or among `seen`, to which the keys are added."""
        while self.last_key() is not None and (batch := self._rest) is not None:
            count = pc.sum(pc.less(batch.column(KEY), pa.scalar(end, pa.binary()))).as_py() or 0
            self._rest = batch.slice(count) if count < batch.num_rows else None
            rows = []
            columns = [batch.column(name).slice(0, count).to_pylist() for name in (KEY, WRITTEN_AT, IS_DELETED)]
            for row, (key, written_at, is_deleted) in enumerate(zip(*columns)):
                if written_at <= self._until and key not in seen:
                    seen.add(key)
                    rows += [] if is_deleted else [row]
            if rows:
                yield batch.take(pa.array(rows))
            if self._rest is not None:
                return


def stored_values(batch: pa.RecordBatch, column: SavedColumn) -> pa.Array:
    """Return a column of a file in the form in which tables store its type.  Raises SqlErrors."""
    if column.name not in batch.schema.names:
        raise DataCorruptedError(f'a file of the backup has no column "{column.name}"')
    [(_, found)] = columns_of(pa.schema([batch.schema.field(column.name)]))
    type_ = _with_all_labels(column.type)
    given = given_type(found, type_)
    schema = arrow_schema([ResultColumn(column.name, given)])
    plain = convert_batch(batch.select([column.name]), ((column.name, given),), schema, first_row=1, what="the backup")
    wanted = ColumnDescriptor(column_id=column.column_id, name=column.name, type=type_)
    return ColumnConverter(given, wanted, is_exact=True).convert(plain.column(0), 1)


def _with_all_labels(type_: SqlType) -> SqlType:
    """Return a type in which a label that was being added can be read."""
    if type_.element is None and type_.fields is not None:
        return msgspec.structs.replace(type_, fields=with_each_type(type_.fields, _with_all_labels))
    if type_.element is not None:
        return msgspec.structs.replace(type_, element=_with_all_labels(type_.element))
    return type_ if type_.labels is None else msgspec.structs.replace(type_, labels=msgspec.structs.replace(type_.labels, adding=None))


def _stored_form(type_: SqlType) -> object:
    return shape_of(type_), [each.labels.values for each in types_within(type_) if each.labels is not None]


def _relabelled(numbers: pa.Array, old: SqlType, new: SqlType) -> pa.Array:
    """Return enums, also in rows and arrays, with the numbers of their labels in another type.  Raises InvalidTextError."""
    before, after = (old.element or old).labels, (new.element or new).labels
    has_parts = (old.element or old).is_row or (old.is_array and before is not None and after is not None)
    if has_parts and _stored_form(old) != _stored_form(new):
        return ColumnConverter(UNKNOWN, ColumnDescriptor(column_id=0, name=str(new), type=new)).convert(as_texts(numbers, old), 1)
    if before is None or after is None or before.values == after.values:
        return numbers
    used = pc.unique(numbers).drop_null()
    wanted = pa.array([after.number(before.label(number)) for number in used.to_pylist()], pa.int64())
    return wanted.take(pc.index_in(numbers, value_set=used))
