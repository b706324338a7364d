"""RocksDB's options: compression, filters and buffers of each family.

Invariants:
- Memory is bounded: all families share one block cache, which also holds indexes and filters, and memtables take up to two write buffers.
- The log has a bounded size.  When it reaches the limit, RocksDB flushes the families whose old entries keep it long.
"""

import tempfile
from pathlib import Path
from typing import Final

import rocksdict
from rocksdict import DBCompressionType, DBRecoveryMode

from dsdb.storage.engine.port import Family

DELTA_PREFIX_BYTES = 16
"""Bytes of a key in the prefix Bloom filter of DELTA.  Tag and ids take about 7, and an integer key column the rest."""
MEMTABLE_FILTER_SHARE = 0.02
"""Size of that filter in a memtable.  Most keys that reads and commits seek are only in blocks, or new."""
CACHE_SHARDS, _SHARD_BYTES_MIN = 8, 512 << 10
"""A block stays cached only if it fits into its shard, and a large value is one block."""

MEMTABLES_MERGED = 4
"""Memtables that are flushed together, as one table file.

There are several small ones instead of a large one because of full disks: RocksDB accepts writes again only when the disk has room for a
memtable of the maximum size, even if little is in memory.
"""
MEMTABLES_MAX = 3 * MEMTABLES_MERGED
LOG_FILES_MAX = 4
LOG_FILE_BYTES_MAX = 4 << 20
OPEN_FILES_MAX = 512
META_PART_BYTES = 8 << 10
"""Size of the parts in which indexes and filters of table files are read and cached."""
BLOCK_LEVEL_BYTES = 64 << 20
"""Size of the first sorted level of BLOCK.  A flush with both pages and large values overlaps all of it, so its compaction rewrites it."""
BACKGROUND_JOBS = 2
TABLE_BYTES_PER_S_MAX = 2_560 << 20
"""Flushes and compactions write at a twentieth of this rate, and faster while they lag behind.  Bursts would delay the syncs of the log."""
REFILL_US, FLUSHES_FIRST = 1_000, 10
"""The period of that limit, with which the rate doubles within two seconds; and the turns of flushes for one turn of a compaction."""


def block_cache(size_bytes: int) -> rocksdict.Cache:
    """Return the cache of all families."""
    # RocksDB derives the number of shards from the first size.
    cache = rocksdict.Cache(min(size_bytes, CACHE_SHARDS * _SHARD_BYTES_MIN))
    cache.set_capacity(size_bytes)
    return cache


def database_options(*, create: bool, write_buffer_bytes: int, open_files_max: int = OPEN_FILES_MAX) -> rocksdict.Options:
    """Return the options of the database."""
    options = rocksdict.Options(raw_mode=True)
    # This is for the default family, which is never written.  RocksDB's default would count as the largest memtable (see above).
    options.set_write_buffer_size(write_buffer_bytes // MEMTABLES_MERGED)
    options.create_if_missing(create)
    options.create_missing_column_families(create)
    options.set_error_if_exists(create)
    # The default recovery mode silently dropped half of the synced rows after one flipped bit.
    options.set_wal_recovery_mode(DBRecoveryMode.tolerate_corrupted_tail_records())
    options.set_db_write_buffer_size(2 * write_buffer_bytes)
    options.set_max_total_wal_size(4 * write_buffer_bytes)
    options.set_max_open_files(open_files_max)
    options.set_max_background_jobs(BACKGROUND_JOBS)
    options.set_auto_tuned_ratelimiter(TABLE_BYTES_PER_S_MAX, REFILL_US, FLUSHES_FIRST)
    options.set_keep_log_file_num(LOG_FILES_MAX)
    options.set_max_log_file_size(LOG_FILE_BYTES_MAX)
    options.enable_statistics()
    options.set_stats_dump_period_sec(0)
    options.set_stats_persist_period_sec(0)
    # Otherwise closing the last iterator over compacted files deletes them, which can block the event loop for up to a second.
    options.set_avoid_unnecessary_blocking_io(True)
    return options


def family_options(family: Family, cache: rocksdict.Cache, write_buffer_bytes: int) -> rocksdict.Options:
    """Return the options of one family."""
    with_table = _delta_table(cache) if family is Family.DELTA else None
    options = with_table or rocksdict.Options(raw_mode=True)
    options.set_write_buffer_size(write_buffer_bytes // MEMTABLES_MERGED)
    options.set_min_write_buffer_number_to_merge(MEMTABLES_MERGED)
    options.set_max_write_buffer_number(MEMTABLES_MAX)
    options.set_compression_type(DBCompressionType.lz4())
    table = rocksdict.BlockBasedOptions()
    table.set_block_cache(cache)
    table.set_cache_index_and_filter_blocks(True)
    table.set_pin_l0_filter_and_index_blocks_in_cache(True)
    table.set_format_version(5)
    # Partition the filters.  A whole filter may be larger than a shard of the cache, and every read would load it again.
    table.set_index_type(rocksdict.BlockBasedIndexType.two_level_index_search())
    table.set_partition_filters(True)
    table.set_metadata_block_size(META_PART_BYTES)
    table.set_pin_top_level_index_and_filter(True)
    if family is Family.DELTA:
        options.set_prefix_extractor(rocksdict.SliceTransform.create_fixed_prefix(DELTA_PREFIX_BYTES))
        options.set_memtable_prefix_bloom_ratio(MEMTABLE_FILTER_SHARE)
        table.set_bloom_filter(10, False)
    elif family is Family.BLOCK:
        # A value is a page of a column.  It is compressed already if that pays (`columnar.format.pages`), and about fills a block.
        options.set_compression_type(DBCompressionType.none())
        options.set_max_bytes_for_level_base(BLOCK_LEVEL_BYTES)
        table.set_block_size(16 << 10)
        # Otherwise the read of a chunk loads a neighbouring one from each level.
        table.set_bloom_filter(10, False)
    elif family in (Family.META, Family.RAFT):
        # Entries are small and soon deleted, so compression does not pay in the upper levels, where nearly all of them are.
        options.set_compression_type(DBCompressionType.none())
        options.set_bottommost_compression_type(DBCompressionType.lz4())
    if with_table is None:
        options.set_block_based_table_factory(table)
    return options


def _delta_table(cache: rocksdict.Cache) -> rocksdict.Options | None:
    """Return options with the tables of DELTA; None if no temporary file can be written.

    The last three settings let a get visit the blocks of a seek (`rocksdb_misses`), and keep a deleted intent in the block of its row.
    Rocksdict has no setters for them.  Changing them after the open would miss the files that this reads and writes.
    """
    text = f"""
        [Version]
        rocksdb_version=9.8.4
        options_file_version=1.1
        [DBOptions]
        [CFOptions "default"]
        [TableOptions/BlockBasedTable "default"]
        cache_index_and_filter_blocks=true
        pin_l0_filter_and_index_blocks_in_cache=true
        format_version=5
        index_type=kTwoLevelIndexSearch
        partition_filters=true
        metadata_block_size={META_PART_BYTES}
        pin_top_level_index_and_filter=true
        filter_policy=bloomfilter:10:false
        whole_key_filtering=false
        index_shortening=kNoShortening
        block_size_deviation=0
    """
    try:
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "OPTIONS-000001").write_text(text, encoding="ascii")
            return rocksdict.Options.load_latest(folder, cache=cache)[1]["default"]
    except OSError:
        return None


def _full_compaction() -> rocksdict.CompactOptions:
    options = rocksdict.CompactOptions()
    # Otherwise RocksDB may move a file to the last level unchanged, with the tombstones in it.
    options.set_bottommost_level_compaction(rocksdict.BottommostLevelCompaction.force_optimized())
    return options


FULL_COMPACTION: Final = _full_compaction()
