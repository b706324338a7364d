"""The definitions of the tables of schema `system`.  `make reference` writes them into the manual.

A definition is the table's description, and below it a line for each column: its name, its type and its description.

Invariants:
- A column keeps its name, type and position in all later versions; new columns come last.

Not here: their descriptors (`system_tables`).
"""

from typing import NamedTuple

from dsdb.sql.types.builtin.pg_lsn import PG_LSN
from dsdb.sql.types.sql_type import BIGINT, BOOL, DOUBLE, TEXT, TIMESTAMPTZ, SqlType

_TYPES = {"bigint": BIGINT, "bool": BOOL, "double": DOUBLE, "pg_lsn": PG_LSN, "text": TEXT, "timestamptz": TIMESTAMPTZ}

_RANGE_NOTE = """
    group_id      bigint      The lowest range id in its group.
    cpu_percent   double      Its estimated load in the last minute, in percent of a core.
    why_not_split text        Why dsdb does not split it to spread its load."""
_STATISTICS = """
    column_name    text        The column.
    row_count      bigint      Rows of the table.
    distinct_count bigint      Estimated number of distinct values.
    null_share     double      The share of NULLs, from 0 to 1.
    average_bytes  double      Mean size of a value.
    least          text        The lowest value, cut to 40 characters.
    greatest       text        The highest value, cut to 40 characters.
    most_common    text        Up to five common values, with their shares.
    made_at        timestamptz When the statistics were collected."""
_TIME = """
    planning_ms         double      Time spent parsing and planning.
    computing_ms        double      Time spent running at its node.
    node_wait_ms        double      Time in which it was ready, but its node did other work.
    lock_wait_ms        double      Time spent waiting for locks, or pausing after a conflict.
    remote_wait_ms      double      Time spent waiting for other nodes.
    commit_ms           double      Time spent committing.
    client_wait_ms      double      Time spent waiting for the client.
    round_trips         bigint      Requests to other nodes.
    lock_type           text        The kind of lock for which it waited longest.
    blocker_pid         bigint      The session that held this lock.
    blocker_user        text        That session's user.
    blocker_application text        That session's `application_name`.
    blocker_statement   text        That session's latest statement at the time."""

_TEXTS = {
    "audit": """The newest 1,000 events in each node's audit log. Only superusers can read it.
        node_id       bigint      The node that recorded the event.
        happened_at   timestamptz The time, by that node's clock.
        user_name     text        The session's user.
        database_name text        The session's database.
        host          text        The client's address; empty if unknown.
        kind          text        `log-in`, `denied`, `change` of roles, privileges or schemas, or `read` or `write` of a marked table.
        what          text        The statement, or the application that logged in.
        outcome       text        `ok`, or an SQLSTATE.""",
    "events": """The newest 10,000 moves, splits, changes of nodes, fail-overs and stalls.
        event_id    bigint      A number that rises with each event.
        happened_at timestamptz The time, by the clock of the reporting node.
        kind        text        For example `replicas`, `lease`, `split`, `node`, `failover` or `stall`.
        range_id    bigint      The range; NULL if none is concerned.
        what        text        What happened, and why.
        is_done     bool        False if the change failed.""",
    "jobs": """Long work, such as schema changes, imports, backups and moves of replicas. `SHOW JOBS` has the same rows.
        kind       text        For example `import`, `backup`, `ttl`, `replicas`, or `task` for a background task that fails.
        range_id   bigint      The range that it works on, if there is one.
        node_id    bigint      The node that runs it, or that it concerns.
        what       text        What it does.
        started_at timestamptz When it began; for a task, when it last failed.
        left_to_do bigint      Remaining work, if known.
        unit       text        The unit of `left_to_do` and `done`.
        job_id     bigint      The number for `CANCEL JOB`, if it has one.
        state      text        For example `running`, `succeeded`, `failed`, `cancelled`, `interrupted` or `unknown`.
        done       bigint      Finished work; for a task, the number of failures.
        why        text        The reason for its state, such as its last error.
        ended_at   timestamptz When it ended; NULL until then.""",
    "leases": """The ranges that have a leaseholder.
        range_id       bigint      The range.
        database_name  text        The database of its table.
        table_name     text        Its table; NULL if tables share the range.
        node_id        bigint      The node that holds the lease.
        start_key      text        Its first key.
        end_key        text        The first key after it.
        requests_per_s double      Requests a second, over the last 20 seconds.""",
    "locks": """Row locks, with a row for each holder.
        range_id      bigint      The range of the locked row.
        database_name text        Its database.
        table_name    text        Its table.
        key           text        Its key.
        holder        text        The transaction that holds the lock, as `attempt` in `system.transactions`.
        holder_node   bigint      The node of the holder's session.
        held_since    timestamptz When the lock was granted.
        waiters       bigint      The number of statements that wait for it.
        strength      text        `update`, `no key update`, `share` or `key share`.""",
    "migrations": """Whether a database that `dsdb migrate` moves may switch now, with a row for each topic.
        database   text        The database.
        leader     text        The server that takes the writes: `PostgreSQL` or `dsdb`.
        topic      text        What was checked, such as `rows`, `schema` or `lag`.
        may_switch text        `yes`, `no` or `unknown`.
        finding    text        What the check found. Only superusers see it.
        next_step  text        What to do about it. Only superusers see it.
        checked_at timestamptz When it was checked.""",
    "node_history": """Each node's load over the last 12 hours, as the console draws it. A restart clears a node's samples.
        node_id      bigint      The node.
        ended_at     timestamptz The end of the sample.
        seconds      double      Its length: about 10 in the last hour, and 120 before that.
        statements   bigint      Statements in that time.
        latencies    text        Their histogram as JSON: for each bucket, its bounds in milliseconds and its count.
        conflicts    bigint      Errors that clients got because of other transactions.
        restarts     bigint      Commits that met a conflict, including those that dsdb repeated without an error.
        processor_s  double      Processor time that the node used, in seconds.
        memory_bytes bigint      Its resident memory.
        disk_bytes   bigint      The size of its store.
        free_bytes   bigint      Free space on its disk.""",
    "nodes": """The nodes of the cluster. `SHOW NODES` has the same rows.
        node_id  bigint      The node's number.
        address  text        Its advertised host and port.
        is_live  bool        Whether it answers.
        ranges   bigint      The number of its replicas.
        leases   bigint      The number of its leases.
        locality text        Its `--locality`.
        state    text        `active`, `draining`, `decommissioning` or `decommissioned`.
        behind   bigint      The number of its replicas that still lack data.
        version  bigint      The newest format that it knows.""",
    "placements": """The objects that have placement rules of their own. Inherited rules are NULL.
        database_name    text        The object's database; NULL for the cluster.
        kind             text        `cluster`, `database`, `schema` or `table`.
        name             text        The object's name.
        replicas         bigint      The number of replicas.
        constraints      text        Where replicas must, or must not, be.
        lease_preference text        Where leases should be.
        statement        text        The statement that sets these rules.""",
    "ranges": f"""All ranges. One without a quorum is shown as last known, after some seconds.
        range_id       bigint      The range's number; 1 is the system range.
        database_name  text        The database of its table.
        table_name     text        Its table; NULL if tables share the range.
        start_key      text        Its first key.
        end_key        text        The first key after it.
        leaseholder    bigint      The node that serves it.
        replicas       text        The nodes with a voting replica, as in `{{1,2,3}}`.
        quarantined    text        The nodes whose replicas are out of service until they are repaired.
        bytes          bigint      The size of its keys and values, with all versions.
        requests_per_s double      Requests a second, over the last 20 seconds.
        blocks         bigint      The number of its columnar blocks.
        {_RANGE_NOTE}""",
    "range_settings": """The sizes and placement in effect for the cluster, and for each table that has or inherits others.
        database_name    text        The table's database; NULL for the cluster.
        table_name       text        The table; NULL for the cluster.
        max_bytes        bigint      A range splits above this size; 0: never.
        load_requests    bigint      A range splits above so many requests a second; 0: never. If not set, the coordinator decides.
        load_bytes       bigint      A range splits above so many bytes a second; 0: never.
        replicas         bigint      The number of replicas.
        constraints      text        Where replicas must, or must not, be.
        lease_preference text        Where leases should be.
        schema_name      text        The table's schema.""",
    "region_survival": """Whether each database would outlive the loss of each region, judged by the replicas that serve now.
        database_name text        The database.
        region        text        The nodes' tier `region`, or else their widest tier; NULL if no node has one.
        survives      bool        Whether the system range and the ranges of all its tables would keep a quorum.
        ranges_lost   bigint      The number of ranges that would not.
        why_not       text        The first of these ranges, and where its replicas are.""",
    "sessions": f"""The sessions of all nodes. The times and the progress are those of the running statement.
        pid              bigint      The number for `CANCEL SESSION`, as in `pg_stat_activity`.
        node_id          bigint      The node to which the client is connected.
        session_id       bigint      The session's number at that node.
        user_name        text        Its user.
        database_name    text        Its database.
        application_name text        The name that the client has given itself.
        opened_at        timestamptz When it began.
        state            text        `active`, `idle`, `idle in transaction` or `idle in transaction (aborted)`.
        state_since      timestamptz When this state began.
        statement        text        The first 1,000 characters of its current or last statement.
        {_TIME}
        stages           bigint      The stages of its query in DuckDB, with the gateway's. NULL if it has none, like the next columns.
        stages_done      bigint      Those that have given all their rows.
        tasks            bigint      The parts of these stages that nodes have started so far.
        tasks_done       bigint      Those that have finished.
        rows_read        bigint      Rows that its stages have read from tables. Those of another node count when its task ends.""",
    "settings": """The settings of this session, and those of the cluster.
        name          text        The setting.
        value         text        Its present value.
        description   text        Its meaning.
        scope         text        `session` or `cluster`.
        default_value text        Its built-in default.""",
    "slow_statements": f"""Each node's 100 slowest statements above 0.1 s in the last hour. The parts of the time are of the slowest run.
        node_id       bigint      The node that ran it.
        user_name     text        Its user.
        database_name text        Its database.
        statement     text        Its text.
        parameters    text        Those of the slowest run, as a JSON list.
        runs          bigint      The number of slow runs.
        worst_ms      double      The time of the slowest run.
        mean_ms       double      The mean time of the slow runs.
        last_at       timestamptz When the last one ended.
        {_TIME}""",
    "statement_statistics": """Counts and times of each node's last 1,000 different statements.
        node_id       bigint      The node that ran it.
        user_name     text        Its user.
        database_name text        Its database.
        statement     text        Its text, without constants.
        runs          bigint      The number of runs.
        errors        bigint      The number of runs that failed.
        total_ms      double      The time of all runs.
        mean_ms       double      The mean time of a run.
        worst_ms      double      The time of the slowest run.
        last_at       timestamptz When the last run ended.
        example       text        The text of the slowest successful run; NULL if it has no plan, or is too long.
        parameters    text        Those of that run, as a JSON list.""",
    "stores": """The disk space and load of each node's store.
        store_id       bigint      The store's number.
        node_id        bigint      Its node.
        liveness       text        `live`, `full`, `slow`, `suspect` or `dead`.
        silence_s      double      Seconds since it last answered.
        replicas       bigint      The number of its replicas.
        leases         bigint      The number of its leases.
        used_bytes     bigint      The size of its files.
        capacity_bytes bigint      The size to which it could grow; NULL for a store in memory.
        requests_per_s double      Requests a second.
        waits_for      text        Why it gets no replicas, or what delays its drain or decommission.
        broken_links   text        The nodes that it reaches only through a third.
        bytes_left     bigint      If it is dead or being decommissioned: the size of the replicas that others must still get.
        seconds_left   bigint      An estimate of how long that takes; NULL while nothing moves.
        why_slow       text        The cause, if it keeps stalling and therefore gets no leases.""",
    "subscriptions": """The progress of each subscription. Without a quorum it is empty, with a warning.
        name          text        The subscription.
        database      text        Its database.
        state         text        `copying`, `following`, `retrying`, `failed`, `disabled` or `incomplete`.
        error         text        The last failure, until there is progress. Only superusers see its text.
        copied_rows   bigint      Rows that the first copy has read.
        tables        bigint      The number of its tables.
        copied_tables bigint      The number of tables whose first copy is complete.
        applied_lsn   pg_lsn      The committed position, which also advances on an idle source.
        lag_bytes     bigint      The source's log after that position; NULL unless the subscription runs.
        lag_seconds   double      The most that the tables are behind, even if clocks differ.""",
    "table_ranges": """The number and size of each table's ranges, with those of its indexes.
        database_name text        The table's database.
        schema_name   text        Its schema.
        table_name    text        The table.
        ranges        bigint      The number of its ranges.
        shared_ranges bigint      How many of them also hold other data.
        bytes         bigint      The size of the ranges that it does not share; NULL if there are none.""",
    "table_statistics": f"""The planner's statistics of each column that you may read. Tables whose reads are audited are left out.
        database_name text        The table's database.
        table_name    text        The table.
        {_STATISTICS}""",
    "transactions": """Open transactions, and statements that run outside one.
        node_id        bigint      The node of its session.
        session_id     bigint      The session's number at that node.
        attempt        text        Its id, which changes with each retry; NULL until it has one.
        started_at     timestamptz When it began.
        state          text        `running`, `committing`, `idle`, or `failed` until its `ROLLBACK`.
        statement      text        The first 1,000 characters of its current or last statement.
        read_timestamp timestamptz The moment that it reads.
        writes         bigint      The number of keys that it has written.
        bytes          bigint      The memory that these writes take.
        pid            bigint      The number for `CANCEL SESSION`.""",
}


class SystemColumn(NamedTuple):
    """A column of a table of schema `system`."""

    name: str
    type: SqlType
    description: str


class SystemTable(NamedTuple):
    """A table of schema `system`."""

    description: str
    columns: tuple[SystemColumn, ...]


def _table(text: str) -> SystemTable:
    description, *lines = text.splitlines()
    columns = [line.split(maxsplit=2) for line in lines if line.strip()]
    return SystemTable(description, tuple([SystemColumn(name, _TYPES[type_], meaning) for name, type_, meaning in columns]))


def _names_and_types(text: str) -> tuple[tuple[str, SqlType], ...]:
    return tuple([(column.name, column.type) for column in _table(text).columns])


SYSTEM_DEFINITIONS = {name: _table(text) for name, text in sorted(_TEXTS.items())}
"""By name, in alphabetical order."""
RANGE_NOTE_COLUMNS = _names_and_types(_RANGE_NOTE)
"""The last columns of SHOW RANGES."""
STATISTICS_COLUMNS = _names_and_types(_STATISTICS)
"""Columns of SHOW STATISTICS."""
TIME_COLUMNS = _names_and_types(_TIME)
"""The division of a statement's time, in the order of `dsdb.timeline.PARTS`, and the holder of the lock for which it waited longest."""
