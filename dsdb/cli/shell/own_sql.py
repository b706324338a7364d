"""The syntax and meaning of the statements and functions that only dsdb has.

\\h prints them, and `make reference` writes them into the manual.  A test parses every form that a statement's syntax allows.
In a syntax, an indented line continues the one above, and `name: …` defines a part.
"""

from typing import NamedTuple


class Entry(NamedTuple):
    """page: the place in the manual that has examples, if there is one."""

    syntax: str
    description: str
    page: str = ""


_SUBJECT = "subject: CLUSTER | DATABASE name | TABLE table, …"
_KEY = "key: WITH (key_file = 'path')"
_OF_CLIENT = "It needs `dsdb sql` or dsdb's driver."

OWN_STATEMENTS = {
    "ALLOW NAN": Entry(
        "CREATE TABLE table (column DECIMAL(8,2) ALLOW NAN)\nALTER TABLE table ALTER [COLUMN] column ALLOW NAN",
        "Give a column the slower form that holds `NaN`. Its first `NaN` usually does that too.",
        "sql/types.md#numbers",
    ),
    "ALTER BACKUP SCHEDULE": Entry(
        "ALTER BACKUP SCHEDULE name EXECUTE IMMEDIATELY",
        "Make a schedule's next backup now.",
        "operations/backups.md#schedules",
    ),
    "ALTER CHANGEFEED": Entry(
        "ALTER CHANGEFEED name { PAUSE | RESUME | SET (option 'value', …) | INTO 'sink' [WITH (option 'value', …)] }",
        "Pause or resume a feed, or change its options or its destination.",
        "guides/changefeeds.md#running-a-feed",
    ),
    "ALTER NODE": Entry(
        "ALTER NODE number SET STATE { active | draining | decommissioning }",
        "Move a node's leases away (`draining`), move its replicas too (`decommissioning`), or return it to service.",
        "operations/nodes.md",
    ),
    "AS OF SYSTEM TIME": Entry(
        "SELECT … FROM table AS OF SYSTEM TIME time …\n"
        "BEGIN AS OF SYSTEM TIME time\n"
        "CREATE DATABASE name TEMPLATE database AS OF SYSTEM TIME time\n"
        "time: '-10s' | '2026-01-31 12:00:00' | a value of system_timestamp() | follower_read_timestamp()",
        "Read, or copy, the database as it was at an earlier time.",
        "sql/past.md",
    ),
    "AUDIT": Entry(
        "CREATE TABLE … WITH (audit = uses)\n"
        "ALTER TABLE table { SET (audit = uses) | RESET (audit) }\n"
        "uses: 'read' | 'write' | 'read, write'",
        "Record the uses of a table in the audit log.",
        "operations/security.md#audit",
    ),
    "BACKUP": Entry(
        "BACKUP [subject] INTO 'place' [AS OF SYSTEM TIME time] [key]\n"
        "BACKUP [CLUSTER | DATABASE name] INTO [LATEST IN] 'place' INCREMENTAL [key]\n"
        f"{_SUBJECT}\n"
        f"{_KEY}",
        "Write a backup, or add the later changes to one. A place is an absolute path on the node, or the URL of an object store.",
        "operations/backups.md#making-backups",
    ),
    "BUCKETS": Entry(
        "CREATE INDEX … USING HASH (column, …) WITH (buckets = number)",
        "Spread the keys of an index over several parts, so that growing keys do not all go to one range.",
        "sql/indexes.md",
    ),
    "CANCEL": Entry(
        "CANCEL JOB number\nCANCEL { STATEMENT | SESSION } pid",
        "Stop a job or a statement, or end a session. `SHOW JOBS` gives the number, and `SHOW STATEMENTS` the `pid`.",
        "operations/jobs.md",
    ),
    "CHECK BACKUP": Entry(
        f"CHECK BACKUP [LATEST IN] 'place' [key]\n{_KEY}",
        "Read all files of a backup, and fail if a restore would.",
        "operations/backups.md#finding-and-checking-backups",
    ),
    "CONFIGURE PLACEMENT": Entry(
        "ALTER { TABLE table | SCHEMA name | DATABASE name | CLUSTER }\n"
        "    CONFIGURE PLACEMENT { (rule = { value | DEFAULT }, …) | DEFAULT }\n"
        "rule: replicas | constraints | lease_preference",
        "Set the number of replicas, and the localities of replicas and leases.",
        "operations/ranges.md#placement",
    ),
    "CONFIGURE RANGES": Entry(
        "ALTER { TABLE table | CLUSTER } CONFIGURE RANGES { (size = { value | DEFAULT }, …) | DEFAULT }\n"
        "size: max_bytes | load_requests | load_bytes",
        "Set the size and the load above which ranges split.",
        "operations/ranges.md",
    ),
    "COPY": Entry(
        "COPY table [(column, …)] FROM { 'file' | STDIN } [(option, …)]\n"
        "COPY { table [(column, …)] | (query) } TO { 'file' | STDOUT } [(option, …)]",
        f"Read or write files of the client. {_OF_CLIENT}",
        "guides/data.md#copy",
    ),
    "CREATE CHANGEFEED": Entry(
        "CREATE CHANGEFEED name FOR TABLE table INTO 'sink' [WITH (option 'value', …)]",
        "Send a table's rows, and then its changes, to files, an HTTP server or Kafka. An option without a value is true.",
        "guides/changefeeds.md",
    ),
    "CREATE SCHEDULE": Entry(
        "CREATE SCHEDULE [IF NOT EXISTS] name FOR BACKUP [subject] INTO 'place'\n"
        "    RECURRING 'crontab' [FULL BACKUP { 'crontab' | ALWAYS }] [key]\n"
        f"{_SUBJECT}\n"
        f"{_KEY}",
        "Make backups at regular times.",
        "operations/backups.md#schedules",
    ),
    "DESCRIBE": Entry("DESCRIBE name", "List the columns of a table or view, as `SHOW COLUMNS` does."),
    "DROP CHANGEFEED": Entry("DROP CHANGEFEED [IF EXISTS] name", "End a feed."),
    "DROP SCHEDULE": Entry("DROP SCHEDULE [IF EXISTS] name", "Remove a schedule. Its backups stay."),
    "EXPLAIN (CODE)": Entry("EXPLAIN (CODE) query", "Show a plan with the Python source into which dsdb compiles it.", "sql/plans.md"),
    "EXPLAIN (PARTITIONS)": Entry(
        "EXPLAIN (PARTITIONS [number]) query", "Divide a result into partitions of one snapshot.", "guides/large-results.md#in-sql"
    ),
    "IMPORT": Entry(
        "IMPORT INTO table [(column, …)] FROM 'file' [(option, …)]",
        f"Load files of the client in parts, so that the load can be resumed. {_OF_CLIENT}",
        "guides/data.md#resumable-imports",
    ),
    "IMPORT BEGIN": Entry(
        "IMPORT INTO table BEGIN 'name'\nCOPY table FROM STDIN (IMPORT number, AFTER number)\nIMPORT INTO table { FINISH | FORGET } number",
        "Run a resumable import from any client. `BEGIN` returns the job's number, and the number of rows that have arrived. Give both "
        "to the `COPY` of the next part. `FINISH` commits all parts, and `FORGET` then deletes the record of the import.",
    ),
    "INHERIT": Entry(
        "ALTER TABLE table INHERIT parent ({ column | CONSTRAINT name }, …)",
        "Add a parent, and name the parts that the table has only by inheritance. Dumps use this form.",
        "sql/inheritance.md",
    ),
    "PAUSE SCHEDULE": Entry("PAUSE SCHEDULE [IF EXISTS] name", "Stop a schedule's backups until it is resumed."),
    "READ PARTITION": Entry("READ PARTITION 'token' query", "Return one partition of a result.", "guides/large-results.md#in-sql"),
    "RESET CLUSTER SETTING": Entry("RESET CLUSTER SETTING name", "Give a cluster setting its default."),
    "RESTORE": Entry(
        "RESTORE [DATABASE name | TABLE table, …] FROM [LATEST IN] 'place' [AS OF SYSTEM TIME time] [INTO [DATABASE] name] [key]\n"
        "RESTORE CLUSTER FROM [LATEST IN] 'place' [AS OF SYSTEM TIME time] [key]\n"
        f"{_KEY}",
        "Bring back tables, a database or the whole cluster from a backup.",
        "operations/backups.md#restoring",
    ),
    "RESUME SCHEDULE": Entry("RESUME SCHEDULE [IF EXISTS] name", "Let a paused schedule make backups again."),
    "SCATTER": Entry(
        "ALTER { TABLE table | RANGE number } SCATTER",
        "Begin the next moves that spread replicas and leases evenly over the nodes. The result counts the moves begun and the ranges that "
        "still wait, and a notice says why they wait. `dsdb range scatter` repeats the statement until both are 0.",
        "operations/ranges.md",
    ),
    "SET CLUSTER SETTING": Entry(
        "SET CLUSTER SETTING name = { value | DEFAULT }",
        "Change a setting on all nodes.",
        "operations/settings.md#cluster-settings",
    ),
    "SHOW": Entry(
        "SHOW { DATABASES | SCHEMAS | TABLES | SEQUENCES }\nSHOW COLUMNS FROM table\nSHOW { INDEXES | CONSTRAINTS } [FROM table]",
        "List the databases, the objects of the current one, or the parts of a table.",
    ),
    "SHOW BACKUP": Entry(
        f"SHOW BACKUP [LATEST IN] 'place' [key]\nSHOW BACKUPS IN 'place'\n{_KEY}",
        "List the tables of a backup, or the full backups in a place.",
        "operations/backups.md#finding-and-checking-backups",
    ),
    "SHOW CLUSTER SETTING": Entry(
        "SHOW { CLUSTER SETTING name | [ALL] CLUSTER SETTINGS }",
        "Show one cluster setting, or all with their defaults and meanings.",
    ),
    "SHOW CONSISTENCY": Entry(
        "SHOW CONSISTENCY [FROM { TABLE table | RANGE number | STRUCTURE | INDEXES }]",
        "Compare replicas with each other. `STRUCTURE` checks only the descriptors of ranges, and `INDEXES` compares indexes with their "
        "tables.",
        "operations/damaged-data.md#consistency-checks",
    ),
    "SHOW CREATE": Entry(
        "SHOW CREATE { TABLE | SEQUENCE | TYPE | DOMAIN | FUNCTION | PROCEDURE | ROUTINE } name\n"
        "SHOW CREATE { AGGREGATE name (type, …) | OPERATOR symbol (type, type) }\n"
        "SHOW CREATE DATABASE",
        "Print the statements that create an object, or all objects of the current database except temporary ones.",
    ),
    "SHOW JOBS": Entry("SHOW JOBS", "List long work, with its progress and errors.", "sql/system-tables.md#systemjobs"),
    "SHOW NODES": Entry("SHOW NODES", "List the nodes, with their addresses and states.", "sql/system-tables.md#systemnodes"),
    "SHOW RANGES": Entry(
        "SHOW RANGES [FROM TABLE table]",
        "List ranges, with their keys, replicas and load.",
        "sql/system-tables.md#systemranges",
    ),
    "SHOW SCHEDULES": Entry("SHOW SCHEDULES", "List the schedules, with their next and last times, and the last failure."),
    "SHOW STATEMENTS": Entry("SHOW STATEMENTS", "List the statements that run on all nodes."),
    "SHOW STATISTICS": Entry(
        "SHOW STATISTICS FOR TABLE table",
        "Show what the planner knows of each column.",
        "sql/system-tables.md#systemtable_statistics",
    ),
    "SPLIT AT": Entry(
        "ALTER { TABLE table | INDEX index } { SPLIT | UNSPLIT } AT VALUES (key, …), …\nALTER { TABLE table | INDEX index } UNSPLIT ALL",
        "Begin a range at each key, or merge the ranges there. A key may be only the first columns. `ALTER TABLE` leaves secondary "
        "indexes as they are.",
        "operations/ranges.md",
    ),
    "TTL": Entry(
        "CREATE TABLE … WITH (option = value, …)\n"
        "ALTER TABLE table { SET (option = value, …) | RESET (option, …) | RESET (ttl) }\n"
        "option: ttl_expiration_expression | ttl_job_cron | ttl_pause | ttl_delete_batch_size",
        "Let a table delete its expired rows.",
        "sql/tables.md#row-ttl",
    ),
}
"""By the words that name the statement or clause."""

OWN_FUNCTIONS = {
    "changes": Entry(
        "changes(table, since [, until]) → rows: the table's columns, _change, _timestamp",
        "Return each version of a row that was committed between two times, oldest first. `_change` is `insert`, `update` or `delete`, "
        "and `_timestamp` is that of the commit. `until` defaults to now. If `since` is NULL, all rows come as inserts.",
        "sql/past.md",
    ),
    "diff": Entry(
        "diff(table, since [, until]) → rows: the table's columns, _change, _timestamp",
        "Return each row that differs between two times, once. The arguments and columns are those of `changes`.",
        "sql/past.md",
    ),
    "dsdb_is_schedule": Entry("dsdb_is_schedule(text) → boolean", "Tell whether `pg_cron` accepts a schedule.", "sql/scheduled.md"),
    "dsdb_leaseholder": Entry(
        "dsdb_leaseholder('table' [, value, …]) → one row: node_id, host, port, locality",
        "Name the node that serves the rows whose primary key begins with the values. The rows need not exist. Each value is cast to "
        "text, and from there to its column's type. You need a privilege on the table or one of its columns (`42501`). It fails for a "
        "name that is no stored table (`42P01`, `42809`), for NULL (`22004`), and for values that are too many or fit no partition "
        "(`22023`).",
        "guides/tenants.md",
    ),
    "follower_read_timestamp": Entry(
        "AS OF SYSTEM TIME follower_read_timestamp()",
        "Name a time about five seconds ago, which any replica can serve. It works only in this clause.",
        "sql/past.md",
    ),
    "read_arrow": Entry(
        "read_arrow('file' [, option = value, …]) → rows",
        f"In `FROM`, read Arrow files of the client. {_OF_CLIENT}",
        "guides/data.md#tables-that-come-with-a-statement",
    ),
    "read_csv": Entry(
        "read_csv('file' [, option = value, …]) → rows",
        f"In `FROM`, read csv files of the client. Its other name is `read_csv_auto`. {_OF_CLIENT}",
        "guides/data.md#tables-that-come-with-a-statement",
    ),
    "read_json": Entry(
        "read_json('file' [, option = value, …]) → rows",
        "In `FROM`, read JSON files of the client. Its other names are `read_json_auto`, `read_ndjson` and `read_ndjson_auto`. "
        + _OF_CLIENT,
        "guides/data.md#tables-that-come-with-a-statement",
    ),
    "read_parquet": Entry(
        "read_parquet('file' [, option = value, …]) → rows",
        f"In `FROM`, read Parquet files of the client. Its other name is `parquet_scan`. {_OF_CLIENT}",
        "guides/data.md#tables-that-come-with-a-statement",
    ),
    "read_xlsx": Entry(
        "read_xlsx('file' [, option = value, …]) → rows",
        f"In `FROM`, read a spreadsheet of the client. {_OF_CLIENT}",
        "guides/data.md#tables-that-come-with-a-statement",
    ),
    "system_timestamp": Entry(
        "system_timestamp() → bigint",
        "Return the timestamp at which the statement reads, for later use in `AS OF SYSTEM TIME`, `changes` or `diff`.",
        "sql/past.md",
    ),
}
"""By name.  That of a new function begins with `dsdb_`, so that it hides no function of a user or of PostgreSQL."""
