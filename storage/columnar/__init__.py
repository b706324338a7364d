"""Columnar blocks: old row versions stored by column, and reads that merge them with newer versions.

    DELTA   key │ inverted ts → row                     recent versions and intents, as rows (`dsdb.storage.mvcc`)
              │ fold: versions at or below the resolved timestamp
              ▼
    INDEX   last key of a block → entry                 first key, rows, timestamps, layouts, zone map        (`directory_entry`)
    BLOCK   last key of a block │ slot → chunk          keys, versions, history, one column each              (`key_run`, `chunk`)

The newest folded version of a key is its *current row* in the block, unless it is a tombstone.  Tombstones, and older versions that reads
in the past may need, are the block's *history*.  It is stored as one value, which only such reads load.  So a read of the present sees all
current rows of a block, except those that the delta replaces.

Large chunks are divided into `pages`.  New rows with scattered keys join a block as sorted `runs`.  A run may also have a copy by
row, for reads by key (`row_pages`).

Invariants:
- Blocks of a store do not overlap, and belong to one index each.  Every key is in its block's [first key, last key].
- Every version of a key in the delta is newer than all its versions in blocks.
- A version is stored once.  Folding, garbage collection and cutting move or remove versions in one write batch, and change no result.

Folders: `format` encodes a block, `caches` keeps decoded data, `blocks` reads and writes one block, `scans` reads an index, `folding`
maintains blocks, `nearest` searches vectors.  Start with `format.directory_entry`, `blocks.block`, `scans.regions` and `folding.fold`.
`rows` is the interface for reads of rows, and `row_cache` and `span_cache` keep the newest ones.
"""
