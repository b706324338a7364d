"""BACKUP and RESTORE: a node writes descriptors and rows to a directory or an object store, and reads them back.

    service                               the entry point for statements; checks which URLs a user may give
    folder, manifest, table_files         the directory of a backup, its last file, and its Parquet files
    directory_lock                        keeps a second BACKUP out of a directory
    definitions                           the descriptors in a manifest
    writing                               BACKUP
    incremental, history                  BACKUP … INCREMENTAL; `sequence_values` has its part for sequences
    chain                                 a full backup with its incremental ones, and their files for a point in time
    restoring                             RESTORE: `descriptor_rewrite` and `new_ids` for descriptors, `row_source` for rows
    cluster/                              BACKUP CLUSTER and its RESTORE: all databases, with roles and settings
    collection                            a directory with several backups: LATEST IN, SHOW BACKUPS
    new_oids                              values of REGCLASS and other oid types in a restored or copied database
    cloning, index_copies                 CREATE DATABASE … TEMPLATE, which needs no files
    inspecting                            SHOW BACKUP, CHECK BACKUP
    old_backups, old_statements           backups of version 1, which have SQL statements

Not here: `dsdb dump`, by which a client writes a database to its own files.
"""
