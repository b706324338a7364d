"""Scans of an index that merge its blocks, the delta over them, and the txn's own writes into one state at a timestamp.

    regions ──▶ the requested columns of each ──▶ Arrow record batches

If a block has no newer rows over it, its decoded columns are returned.  If newer rows only replace rows of the block, their values are
written into these columns.  Otherwise the visible rows are gathered.

Invariants:
- A merged scan returns the rows that `mvcc.scan` would return if all versions were in the delta, in the same order.
- Bounds only leave out whole blocks, so the caller must still apply its filter.
- A scan is complete or raises an error.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.caches.column_cache import CachedBatch
from dsdb.storage.columnar.format.chunk import Patch
from dsdb.storage.columnar.format.directory_entry import BlockEntry, may_match
from dsdb.storage.columnar.scans.overlay import value_bytes
from dsdb.storage.columnar.scans.regions import Region, Request, regions
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import LayoutColumn, arrow_type, as_narrow_type, batch_of, field_name, narrow_type
from dsdb.storage.encoding.row_codec import RowLayout, decode_batches
from dsdb.storage.versions import IntentsFoundError

with deferrable_imports():
    import pyarrow.compute as pc

REGIONS_AT_ONCE_MAX = 32
"""Regions whose rows from the delta are decoded together.  Each call costs some 0.4 ms for any number of rows."""
OVERLAY_ROWS_MAX, OVERLAY_BYTES_MAX = 16_384, 2 << 20
"""Rows from the delta that are decoded together, and their bytes.  The last region may exceed these."""
STEP_BYTES = 1 << 20
"""Stored bytes of a block that one step decodes, as far as whole columns allow: some milliseconds."""
STEP_COLUMNS = 64
"""Columns that one step decodes, because each has a fixed cost."""
FEW_ROWS_MAX = 64
"""Up to this number of rows of a block are read one by one, if the block is large enough (FEW_ROWS_SHARE)."""
FEW_ROWS_SHARE = 32
"""Rows are read one by one only if the block has this many times more.  A row costs some 20 µs, and a column of a whole block 50 µs."""


class Step(NamedTuple):
    """One step of a scan."""

    batch: pa.RecordBatch | pa.Table | None
    """Rows, at least one; None if the step found none.  Only `duckdb_scan` returns tables."""
    end: bytes
    """The scan has returned all rows below this key."""
    size_bytes: int = 0
    """Size of the batch."""


class Columns(NamedTuple):
    """The columns of a scan, and how to decode rows."""

    target: Sequence[LayoutColumn]
    layouts: Mapping[int, RowLayout]
    """Layouts, by id, of the rows in the delta and of the txn's own writes.  Blocks store their own layouts."""
    defaults: Mapping[int, Datum] = {}
    """Values by column id, for rows whose layout lacks the column."""
    dictionaries: bool = False
    """Return a text column as dictionary(int32, …) if it is a dictionary in all blocks that are read.  Plain text costs more."""
    as_narrow: bool = False
    """Return decimals of up to 18 digits in 32 or 64 bits (`narrow_type`)."""
    unexpanded: frozenset[int] = frozenset()
    """Ids of the columns that have NULL in place of their large values (`expansion`)."""


def scan_steps(blocks: Blocks, request: Request, columns: Columns, *, at_once_max: int = REGIONS_AT_ONCE_MAX) -> Iterator[Step]:
    """Read columns, named by `field_name`, of the rows of a span, in key order.

    at_once_max: limit of regions that are merged at once.  Raises IntentsFoundError, after the steps of the rows before the intents, and
    CorruptionError.
    """
    dictionaries = _dictionaries(blocks, request, columns)
    forms, reached = _scan_forms(blocks, columns, dictionaries), request.span.start
    for chosen in region_groups(regions(blocks, request), at_once_max):
        for region, over in zip(chosen, decode_overlays(chosen, columns, dictionaries) if chosen else ()):
            if region.entry is not None and region.block_row_count > FEW_ROWS_MAX and _needs_steps(region.entry, columns):
                yield from _wide_steps(blocks, region, over, columns, dictionaries, reached)
            elif region.row_count:
                batch, size_bytes = _cached_batch(blocks, region, over, columns, dictionaries, *forms)
                yield Step(batch, region.end, size_bytes)
            reached = region.end
        yield Step(None, reached)


def _needs_steps(entry: BlockEntry, columns: Columns) -> bool:
    return entry.stored_bytes > 2 * STEP_BYTES or len(columns.target) > 2 * STEP_COLUMNS


def _wide_steps(
    blocks: Blocks, region: Region, over: Sequence[Patch], columns: Columns, dictionaries: frozenset[int], start: bytes
) -> Iterator[Step]:
    """Read the region of a large block, some columns in each step."""
    assert region.entry is not None
    width = min(len(region.entry.zones) * STEP_BYTES // region.entry.stored_bytes + 1, STEP_COLUMNS)
    arrays, size_bytes = list[pa.Array](), 0
    for at in range(0, len(columns.target), width):
        if at:
            yield Step(None, start)
        part = columns._replace(target=columns.target[at : at + width])
        batch, size = _cached_batch(blocks, region, over[at : at + width], part, dictionaries, *_scan_forms(blocks, part, dictionaries))
        arrays += batch.columns
        size_bytes += size
    yield Step(batch_of(arrays, [field_name(column.column_id) for column in columns.target], region.row_count), region.end, size_bytes)


def _scan_forms(blocks: Blocks, columns: Columns, dictionaries: frozenset[int]) -> tuple[int, list[int]]:
    """Return the cache's numbers for all columns together, and for each."""
    if blocks.scan_cache is None:
        return 0, []
    form = blocks.scan_cache.form((tuple(columns.target), columns.as_narrow, dictionaries, tuple(columns.defaults.items())))
    return form, forms_of(blocks, columns, dictionaries)


def forms_of(blocks: Blocks, columns: Columns, dictionaries: frozenset[int]) -> list[int]:
    """Return the cache's number for the requested form of each column."""
    if blocks.cache is None:
        return [0] * len(columns.target)
    return [
        blocks.cache.form((column, columns.as_narrow, column.column_id in dictionaries, columns.defaults.get(column.column_id)))
        for column in columns.target
    ]


def scan(blocks: Blocks, request: Request, columns: Columns, *, limit: int | None = None) -> Iterator[pa.RecordBatch]:
    """Yield the batches of `scan_steps`, up to a limit of rows."""
    rest = limit
    for batch, _, _ in scan_steps(blocks, request, columns):
        if batch is None:
            continue
        if rest is not None:
            if batch.num_rows >= rest:
                yield batch.slice(0, rest)
                return
            rest -= batch.num_rows
        yield batch


def schema_of(blocks: Blocks, request: Request, columns: Columns) -> pa.Schema:
    """Return the schema of all batches of a scan."""
    dictionaries = _dictionaries(blocks, request, columns)
    fields = []
    for column in columns.target:
        data_type = narrow_type(arrow_type(column)) if columns.as_narrow else arrow_type(column)
        fields.append(
            (field_name(column.column_id), pa.dictionary(pa.int32(), data_type) if column.column_id in dictionaries else data_type)
        )
    return pa.schema(fields)


def _dictionaries(blocks: Blocks, request: Request, columns: Columns) -> frozenset[int]:
    """Return the ids of the requested columns that are dictionaries in every block that is read."""
    if not columns.dictionaries:
        return frozenset()
    found = dictionaries_of([entry for entry in blocks.entries(request.span) if entry.rows and may_match(entry, request.bounds)])
    return frozenset(column.column_id for column in columns.target if column in found)


def dictionaries_of(entries: Sequence[BlockEntry]) -> frozenset[LayoutColumn]:
    """Return the columns that are dictionaries in all of these blocks."""
    common: frozenset[LayoutColumn] | None = None
    for entry in entries:
        own = frozenset(zone.column for zone in entry.zones if zone.is_dictionary)
        if len(entry.layouts) > 1:
            own = own.intersection(*(layout.columns for layout in entry.layouts))
        common = own if common is None else common & own
        if not common:
            break
    return common or frozenset()


def region_groups(found: Iterator[Region | None], at_once_max: int) -> Iterator[list[Region]]:
    """Group regions to decode them together.  Groups grow from one region to `at_once_max`, so that the first rows come early.

    A pause gives an empty group.
    """
    at_once = 1
    while True:
        chosen: list[Region] = []
        rows = size_bytes = 0
        conflict: IntentsFoundError | None = None
        try:
            for region in found:
                if region is None:
                    yield []
                    continue
                chosen.append(region)
                if region.over[0]:
                    rows += len(region.over[0])
                    size_bytes += value_bytes(region.over)
                if rows >= OVERLAY_ROWS_MAX or size_bytes >= OVERLAY_BYTES_MAX or len(chosen) == at_once:
                    break
        except IntentsFoundError as error:
            conflict = error
        if chosen:
            yield chosen
        if conflict is not None:
            raise conflict
        if not chosen:
            return
        at_once = min(2 * at_once, at_once_max)


def decode_overlays(chosen: Sequence[Region], columns: Columns, dictionaries: frozenset[int]) -> list[list[Patch]]:
    """Return the decoded columns of the rows over blocks, for each region.  Those that are not cached are decoded together."""
    wanted = [
        (column, column.column_id in dictionaries, columns.as_narrow, columns.defaults.get(column.column_id)) for column in columns.target
    ]
    fresh = [region for region in chosen if region.over[0] and not (region.decoded and all(key in region.decoded for key in wanted))]
    arrays, at = _decoded_whole(fresh, columns, dictionaries), 0
    found: dict[int, list[Patch]] = {}
    for region in fresh:
        rows = len(region.over[0])
        own = found[id(region)] = [Patch(region.places, array.slice(at, rows)) for array in arrays]
        at += rows
        if region.decoded is not None:
            region.decoded.update(zip(wanted, own))
    return [
        found[id(region)] if id(region) in found else [region.decoded[key] for key in wanted] if region.over[0] and region.decoded else []
        for region in chosen
    ]


def _decoded_whole(chosen: Sequence[Region], columns: Columns, dictionaries: frozenset[int]) -> list[pa.Array]:
    values = [value for region in chosen for value in region.over[1] if value is not None]
    if not values:
        return []
    return _in_forms(decode_batches(values, columns.layouts, columns.target, columns.defaults).columns, columns, dictionaries)


def _in_forms(arrays: Sequence[pa.Array], columns: Columns, dictionaries: frozenset[int]) -> list[pa.Array]:
    """Convert decoded columns to the types that the scan returns."""
    if columns.as_narrow:
        arrays = [as_narrow_type(array) for array in arrays]
    return [array.dictionary_encode() if column.column_id in dictionaries else array for array, column in zip(arrays, columns.target)]


def _cached_batch(
    blocks: Blocks, region: Region, over: Sequence[Patch], columns: Columns, dictionaries: frozenset[int], form: int, forms: Sequence[int]
) -> CachedBatch:
    """Return the rows of a region from the cache, or build them.

    They are cached for DuckDB, and for other readers at their second request.  So an export, which reads once, does not evict
    useful data.  form, forms: the cache's numbers for all columns together, and for each.
    """
    cache, kept = blocks.scan_cache, region.decoded
    if cache is None or kept is None or not form:
        batch = region_batch(blocks, region, over, columns, dictionaries)
        return CachedBatch(batch, batch.nbytes)
    found = cache.batch(kept, form)
    if found is not None:
        return found
    if not (columns.as_narrow or cache.is_requested_again(kept, form)):
        batch = region_batch(blocks, region, over, columns, dictionaries)
        return CachedBatch(batch, batch.nbytes)
    arrays: Sequence[pa.Array | None]
    if region.is_whole:
        arrays, _ = whole_region_columns(blocks, region, over, columns, dictionaries, forms)
    else:
        arrays = cache.region_columns(kept, forms)
        missing = [at for at, array in enumerate(arrays) if array is None]
        if missing:
            part = columns._replace(target=[columns.target[at] for at in missing])
            rest = region_batch(blocks, region, [over[at] for at in missing] if over else over, part, dictionaries)
            for at, array in zip(missing, rest.columns):
                arrays[at] = array
                cache.keep_region_column(kept, forms[at], array)
    batch = batch_of(arrays, [field_name(column.column_id) for column in columns.target], region.row_count)
    found = CachedBatch(batch, batch.nbytes)
    cache.keep_batch(kept, form, found, forms)
    return found


def whole_region_columns(
    blocks: Blocks, region: Region, over: Sequence[Patch], columns: Columns, dictionaries: frozenset[int], forms: Sequence[int]
) -> tuple[Sequence[pa.Array], bool]:
    """Return the columns of a whole region: its block's columns, with replaced values.  Also returns whether some had to be decoded.

    They are cached if the region is cached.
    """
    assert region.entry is not None, "a whole region has a block"
    cache, kept = blocks.scan_cache, region.decoded
    arrays = [None] * len(forms) if cache is None or kept is None else cache.region_columns(kept, forms)
    missing = [at for at, array in enumerate(arrays) if array is None]
    if not missing:
        return arrays, False
    part = columns._replace(target=[columns.target[at] for at in missing])
    whole, is_decoded = whole_block_columns(blocks, region.entry, part, dictionaries, [forms[at] for at in missing])
    for at, array in zip(missing, whole):
        made = arrays[at] = overlaid(array, over[at]) if over else array
        if cache is not None and kept is not None:
            cache.keep_region_column(kept, forms[at], made, block=block_identity(region.entry) if made is array else None)
    return arrays, is_decoded


def whole_block_columns(
    blocks: Blocks, entry: BlockEntry, columns: Columns, dictionaries: frozenset[int], forms: Sequence[int]
) -> tuple[Sequence[pa.Array], bool]:
    """Return the columns of a block's current rows, and whether some had to be decoded.  They are cached."""
    identity, cache = block_identity(entry), blocks.cache
    arrays = [None] * len(forms) if cache is None else cache.block_columns(identity, forms)
    missing = [at for at, array in enumerate(arrays) if array is None]
    if missing:
        target = [columns.target[at] for at in missing]
        for at, array in zip(missing, blocks.columns(entry, target, columns.defaults, (), dictionaries, as_narrow=columns.as_narrow)):
            arrays[at] = array
            if cache is not None:
                cache.keep_block_column(identity, forms[at], array)
    return arrays, bool(missing)


def block_identity(entry: BlockEntry) -> tuple[bytes, int, int]:
    """Return the key of a block in caches.  Blocks with the same identity have the same current rows."""
    return entry.last_key, entry.generation, entry.rows_crc


def region_batch(blocks: Blocks, region: Region, over: Sequence[Patch], columns: Columns, dictionaries: frozenset[int]) -> pa.RecordBatch:
    """Return the visible rows of a region in key order.  over: the decoded columns of the rows over its block."""
    names = [field_name(column.column_id) for column in columns.target]
    over_rows = len(region.over[0])
    if region.entry is None or region.block_row_count == 0:
        return batch_of([patch.values for patch in over], names, over_rows)
    if region.block_row_count <= FEW_ROWS_MAX and region.entry.rows >= FEW_ROWS_SHARE * region.block_row_count:
        return _few_rows_batch(blocks, region, region.entry, columns, dictionaries)
    patches = over if region.is_replacing else ()
    arrays = blocks.columns(region.entry, columns.target, columns.defaults, patches, dictionaries, as_narrow=columns.as_narrow)
    if isinstance(region.rows, slice) and (region.is_replacing or not over_rows):
        low, high = region.rows.start, region.rows.stop
        if high - low < region.entry.rows:
            arrays = [array.slice(low, high - low) for array in arrays]
        return batch_of(arrays, names, high - low)
    assert not isinstance(region.rows, slice)
    if not over_rows:
        chosen = pa.array(region.rows)
    else:
        order = region.order()
        at = np.concatenate([region.rows, region.entry.rows + np.arange(over_rows)])
        chosen = pa.array(at[order])
        arrays = [pa.concat_arrays([array, patch.values]) for array, patch in zip(arrays, over)]
    return batch_of([array.take(chosen) for array in arrays], names, len(chosen))


def _few_rows_batch(blocks: Blocks, region: Region, entry: BlockEntry, columns: Columns, dictionaries: frozenset[int]) -> pa.RecordBatch:
    """Return a region with few rows of a large block.  It reads row by row, to avoid decoding whole columns."""
    rows = np.arange(region.rows.start, region.rows.stop) if isinstance(region.rows, slice) else region.rows
    values, over = blocks.row_values(entry, rows), region.over[1]
    if region.is_replacing:
        for place, value in zip(region.places.tolist(), over):
            assert value is not None, "a row that replaces one is a value"
            values[place - int(rows[0])] = value
    elif over:
        values = [*values, *(value for value in over if value is not None)]
        values = [values[at] for at in region.order().tolist()]
    layouts = {**columns.layouts, **{layout.layout_id: layout for layout in entry.layouts}}
    arrays = _in_forms(decode_batches(values, layouts, columns.target, columns.defaults).columns, columns, dictionaries)
    return batch_of(arrays, [field_name(column.column_id) for column in columns.target], len(values))


def overlaid(array: pa.Array, patch: Patch) -> pa.Array:
    """Return a column with the values of a patch.  Returns the same array if it has them already."""
    values, data_type = patch.values, array.type
    if not (array.null_count or values.null_count or array.offset):
        if pa.types.is_dictionary(data_type):
            found = pc.index_in(values.dictionary, value_set=array.dictionary)
            if not found.null_count:
                indices = array.indices
                written = _written(_numbers(indices), patch.places, found.to_numpy()[_numbers(values.indices)])
                return array if written is None else pa.DictionaryArray.from_arrays(_array(written, indices), array.dictionary)
        elif not pa.types.is_boolean(data_type) and (pa.types.is_primitive(data_type) or pa.types.is_decimal(data_type)):
            written = _written(_numbers(array), patch.places, _numbers(values))
            return array if written is None else _array(written, array)
    if _has_these(array, patch):
        return array
    order = np.arange(len(array))
    order[patch.places] = len(array) + np.arange(len(values))
    return pa.concat_arrays([array, values]).take(pa.array(order))


def _numbers(array: pa.Array) -> npt.NDArray[Any]:
    """Return values of fixed width as integers of that width; those of 16 bytes as pairs."""
    width = array.type.bit_width // 8
    numbers: npt.NDArray[Any] = np.frombuffer(array.buffers()[1], f"i{min(width, 8)}").reshape(-1, 2 if width == 16 else 1)
    numbers = numbers[array.offset : array.offset + len(array)]
    return numbers if width == 16 else numbers[:, 0]


def _array(numbers: npt.NDArray[Any], like: pa.Array) -> pa.Array:
    return pa.Array.from_buffers(like.type, len(numbers), [None, pa.py_buffer(numbers)])


def _written(own: npt.NDArray[Any], places: npt.NDArray[np.int64], values: npt.NDArray[Any]) -> npt.NDArray[Any] | None:
    """Return a copy of numbers with new values at some positions; None if nothing changes."""
    if np.array_equal(own[places], values):
        return None
    changed = own.copy()
    changed[places] = values
    return changed


def _has_these(array: pa.Array, patch: Patch) -> bool:
    own, values = array.take(pa.array(patch.places)), patch.values
    if pa.types.is_dictionary(own.type):
        own = own.dictionary_decode()
    if pa.types.is_dictionary(values.type):
        values = values.dictionary_decode()
    if not own.equals(values):
        return False
    # For Arrow −0.0 equals 0.0, so compare the bits of floats too.
    if isinstance(own, pa.ListArray):
        own, values = own.flatten(), values.flatten()
    if not isinstance(own, pa.FloatingPointArray):
        return True
    bits = pa.int32() if own.type.bit_width == 32 else pa.int64()
    return bool(own.view(bits).equals(values.view(bits)))
