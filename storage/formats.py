"""The version of each format that dsdb stores or sends.

A reader accepts every version up to its own, so that stores and dumps of older releases open.  To change a format, raise its number here,
keep the reader of the old version, and add a data directory of the old release to `tests/released`.

During an upgrade, nodes of the last release run beside new ones.  They ignore optional fields at the end of a struct, but cannot read a new
type in a message, a log or a row.  So a new request gets a method of its own (`dsdb.ranges.router`), and anything stored a new format.

    constant   format                                            module that checks it
    STORE      keys, rows and Raft log of a data directory       `dsdb.store.identity`
    BLOCK      columnar blocks within a store                    `dsdb.storage.columnar.format.directory_entry`
    STORE_KEY  the encrypted key of a store's files                 `dsdb.storage.encryption.store_key`
    DUMP       the directory that `dsdb dump` writes             `dsdb.cli.dump`
    BACKUP     the directory that BACKUP writes                  `dsdb.backup.manifest`
    CLUSTER    requests between nodes, and the catalogue         `dsdb.node.cluster.joining`, `dsdb.sql.catalog.released.catalog_format`
    RPC        frames on a connection between nodes              `dsdb.rpc.frames`
    PROTOCOL   messages between a client and a node              `dsdb.protocol.frames`

The first release has version 1 of each.  Since version 2 of STORE and CLUSTER, tables have indexes and rows of several layouts.  Since
version 2 of DUMP, a dump has all objects of a database.  Version 3 of STORE and CLUSTER adds fields to descriptors (`catalog_format`),
block intents among other rows, and histories of blocks in several parts.  Since version 4, blocks may have pages and several runs
(version 2 of BLOCK).  Since version 5, rows of runs may have ended (version 3 of BLOCK).  Release 0.n has version n, from 0.3 on.
Since version 6, large values are stored apart from their rows.
Since version 2 of BACKUP, a backup has descriptors in place of SQL statements.
"""

STORE = 7
BLOCK = 3
STORE_KEY = 1
DUMP = 2
BACKUP = 2
CLUSTER = 7
RPC = 1
PROTOCOL = 1

CLUSTER_OF_LAST_RELEASE = 6
"""Nodes of this version serve beside those of the last release, but only in a cluster of this format.  Older clusters upgrade with all
nodes stopped (`in_effect`)."""

CLUSTER_OF_SILENT_NODES = 4
"""Nodes before 0.5 do not say which format they know.  It is at most this one."""


def in_effect(stored: int) -> int:
    """Return the format of a cluster whose store or catalogue names a format.  One before that of the last release becomes the newest."""
    return stored if stored >= CLUSTER_OF_LAST_RELEASE else CLUSTER
