"""What happens to a cluster without changing its rows: splits, moves, folding and restarts; and the check of its health."""

import time
from collections.abc import Iterator

from tests.lives.draw import Draw, kind
from tests.lives.life import DifferenceError, Life, Session, command, expect_rows
from tests.lives.schema import Relation
from tests.lives.script import Command, call
from tests.lives.servers import NODES

FOLD_S = 1.0
"""Time to wait for columnar blocks.  Nodes with small limits fold rows that have rested for 0.2 s."""
INTEGER_INDEXES = """SELECT format('%I.%I', nspname, relname) FROM pg_index JOIN pg_class c ON c.oid = indexrelid
    JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_am m ON m.oid = relam JOIN pg_attribute ON attrelid = indrelid
    WHERE NOT indisexclusion AND attnum = indkey[0] AND atttypid IN (20, 21, 23) AND amname = 'btree' AND nspname !~ '^pg_' ORDER BY 1"""
PLACEABLE = """SELECT format('DATABASE %I', current_database())
    UNION SELECT format('SCHEMA %I', nspname) FROM pg_namespace WHERE nspname !~ '^(pg_|information_schema$|system$)'
    UNION SELECT format('TABLE %I.%I', schemaname, tablename) FROM pg_tables WHERE schemaname !~ '^(pg_|information_schema$|system$)'
    ORDER BY 1"""
PLACEMENTS = {"three": "(replicas = 3)", "anywhere": "(constraints = '', lease_preference = '')", "default": "DEFAULT"}


def stored_table(draw: Draw) -> Relation:
    return draw.pick(table for table in draw.schema.of_kind("r") if table.schema != "pg_temp" and not table.is_partition)


def find_table(life: Life, name: str) -> Relation | None:
    """Return the table that a command names.  A shortened script may lack it."""
    return next((table for table in life.schema().of_kind("r") if str(table) == name), None)


@kind(3)
def split_table(draw: Draw) -> Command:
    table = stored_table(draw)
    return call("split", table, draw.constant(draw.pick(table.key if len(table.key) == 1 else ())))


@command
def split(life: Life, name: str, value: str) -> str | None:
    if find_table(life, name) is None:
        return "skipped"
    return life.ask(f"ALTER TABLE {name} SPLIT AT VALUES ({value})", or_else=("22001", "22003")).sqlstate


@kind(2)
def split_tenants(draw: Draw) -> Command:
    return call("bounds", draw.one("SPLIT", "SPLIT", "UNSPLIT"), draw.one(2, 5))


@command
def bounds(life: Life, verb: str, tenant: str) -> str | None:
    """Split or merge all ordered indexes that begin with an integer at one value, which makes or joins groups of ranges."""
    names = life.ask(INTEGER_INDEXES).rows
    outcomes = [life.ask(f"ALTER INDEX {name} {verb} AT VALUES ({tenant})", or_else=("55000",)).sqlstate for (name,) in names]
    return next(filter(None, outcomes), None) if names else "skipped"


@kind()
def scatter_table(draw: Draw) -> Command:
    return call("scatter", stored_table(draw))


@command
def scatter(life: Life, name: str) -> str | None:
    return life.ask(f"ALTER TABLE {name} SCATTER").sqlstate if find_table(life, name) else "skipped"


@kind()
def find_leaseholder(draw: Draw) -> Command:
    return call("leaseholder", stored_table(draw))


@command
def leaseholder(life: Life, name: str) -> str | None:
    if find_table(life, name) is None:
        return "skipped"
    query = f"SELECT node_id FROM dsdb_leaseholder($name${name}$name$) WHERE node_id NOT BETWEEN 1 AND {NODES}"
    expect_rows("a leaseholder is no node", query, life.ask(query).rows, [])
    return None


@kind(2)
def place_object(draw: Draw) -> Command:
    return call("place", draw.random.randrange(100), draw.one("three", "anywhere", "default"))


@command
def place(life: Life, number: str, rules: str) -> None:
    """Give the database, a schema, a table or a partition a placement, and so ranges of its own.  All listed rules must be accepted."""
    objects = life.ask(PLACEABLE).rows
    life.ask(f"ALTER {objects[int(number) % len(objects)][0]} CONFIGURE PLACEMENT {PLACEMENTS[rules]}")
    query = "SELECT statement FROM system.placements WHERE database_name = current_database()"
    listed = life.ask(query).rows
    for (statement,) in listed:
        life.ask(str(statement))
    expect_rows("placements have changed by their own statements", query, life.ask(query).rows, listed)


@kind(2)
def wait_for_folding(draw: Draw) -> Command:
    return call("fold")


@command
def fold(life: Life) -> str | None:
    """Rest, so that the nodes fold the newest rows."""
    time.sleep(FOLD_S / 2)
    if not life.ask("SELECT 1 FROM system.ranges WHERE blocks > 0").rows:
        time.sleep(FOLD_S / 2)
        return "no blocks"
    return None


@kind()
def restart_node(draw: Draw) -> Iterator[Command]:
    # A restart takes as long as a hundred other steps.
    if draw.chance(0.4):
        yield call("restart", draw.random.randint(1, NODES), draw.one("stop", "stop", "kill"))


@command
def restart(life: Life, number: str, how: str) -> None:
    """Stop or kill a node, start it, and open its sessions again."""
    node = life.servers.cluster.nodes[int(number) - 1]
    lost = {name: session for name, session in life.sessions.items() if session.node == int(number)}
    for session in (*lost.values(), life.inspector):
        session.close()
    if how == "kill":
        node.kill()
    else:
        node.terminate()
    try:
        node.start()
    except RuntimeError as error:
        life.servers.is_spoilt = True
        raise DifferenceError("the node does not start", str(error), ends_life=True) from error
    life.sequences_may_differ |= how == "kill"
    # The inspector moves, so that commands also go through every node.
    life.inspector = Session(life.servers, "psycopg", int(number))
    for name, session in lost.items():
        life.sessions[name] = Session(life.servers, session.driver, session.node, session.options)


@kind()
def check_cluster(draw: Draw) -> Command:
    return call("health")


@command
def health(life: Life) -> None:
    """Check that all nodes run, that no background task has failed, and that indexes equal their tables."""
    try:
        ended = [("".join(node.lines[-20:]),) for node in life.servers.cluster.nodes if not node.is_running]
        expect_rows("a node has ended", "its output", ended, [], ends_life=True)
        for title, query in (
            ("a background task has failed", "SELECT what, why FROM system.jobs WHERE kind = 'task'"),
            ("a replica is quarantined", "SELECT range_id, quarantined FROM system.ranges WHERE quarantined::text NOT IN ('', '{}')"),
            ("an index differs from its table", "SHOW CONSISTENCY FROM INDEXES"),
        ):
            expect_rows(title, query, life.ask(query).rows, [], ends_life=True)
    except DifferenceError:
        life.servers.is_spoilt = True
        raise
