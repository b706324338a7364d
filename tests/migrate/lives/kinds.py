"""What the databases of lives have (traits), and what happens to them on the move (steps).  A plan is a list of their names.

To add a kind, write a function with `@trait` or `@step`.  One that does not fit the life or the version does nothing.
"""

import contextlib
import random
import signal
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import psycopg

from tests.migrate.databases import run
from tests.migrate.lives.life import PASSWORD, SESSION, FaultError, Life
from tests.migrate.lives.servers import Servers

Kind = Callable[[Life], None]
TRAITS: dict[str, Kind] = {}
STEPS: dict[str, Kind] = {}
SWITCHES: dict[str, Kind] = {}
OF_SERVERS = ("latin1", "tls")
"""Traits that apply before there is a database."""
RARE = ("generated_key", "incomparable", "slow_copy")
"""The first two leave no way back, so the life ends at its first switch.  The last one takes long."""
MONTH = 100_000
"""Ids in one partition."""


def _into(kinds: dict[str, Kind]) -> Callable[[Kind], Kind]:
    return lambda kind: kinds.setdefault(kind.__name__, kind)


trait, step, switching = _into(TRAITS), _into(STEPS), _into(SWITCHES)


def plan_of(seed: int) -> list[str]:
    """Return some traits, and then steps before each of one to three switches."""
    rng = random.Random(seed)
    shares = dict.fromkeys(OF_SERVERS, 0.2) | dict.fromkeys(TRAITS, 0.3) | dict.fromkeys(RARE, 0.05) | {"partitions": 0.6}
    plan = [name for name, share in shares.items() if rng.random() < share]
    for _ in range(rng.choice([1, 2, 2, 3])):
        plan += [*rng.choices(list(STEPS), k=rng.randint(1, 4)), rng.choice(["switch", *SWITCHES])]
    return plan + rng.choices(list(STEPS), k=rng.randrange(3))


def live(servers: Servers, programs: Path, seed: int, plan: Sequence[str], *, pause_limit_s: float, say: Callable[[str], None]) -> None:
    """Run a life.  Raises FaultError."""
    life = Life(servers, programs, seed, has_tls="tls" in plan, pause_limit_s=pause_limit_s, say=say)
    encoding = "ENCODING LATIN1 LOCALE 'C' TEMPLATE template0" if "latin1" in plan else ""
    run(life.postgres.conninfo, f"CREATE ROLE {life.owner} LOGIN PASSWORD '{PASSWORD}'")
    run(life.postgres.conninfo, f"CREATE DATABASE {life.name} OWNER {life.owner} {encoding}")
    name = "the start"
    try:
        _found(life)
        for name in [each for each in plan if each in TRAITS]:
            TRAITS[name](life)
        name = "the first run"
        life.begin()
        for name in [each for each in plan if each not in (*TRAITS, *OF_SERVERS)]:
            if not life.is_over:
                say(f" {name}")
                life.writer.is_deploying = name in STEPS
                (STEPS | SWITCHES)[name](life)
                life.check_writer()
        name = "the end"
        life.end()
    except (FaultError, psycopg.Error) as error:
        raise FaultError(f"in {name}: {error}") from error
    finally:
        if life.writer is not None:
            life.writer.close()


def _found(life: Life) -> None:
    life.at_leader(f"CREATE ROLE {life.name}_staff; CREATE ROLE {life.name}_ann LOGIN PASSWORD 'first'", role="NONE")
    life.deploy("CREATE TABLE ledger (id serial PRIMARY KEY); CREATE SEQUENCE tickets")
    _table(life, "users")
    life.at_leader(f"GRANT SELECT ON users TO {life.name}_staff")


def _table(life: Life, name: str, more: str = "", *, key: str = "PRIMARY KEY", then: str = "") -> None:
    """Create and fill a table that the application writes.  more: further columns.  then: further DDL."""
    name = name if "." in name else f"public.{name}"
    life.deploy(f"CREATE TABLE {name} (id int {key}, n int, body text{more and ', '}{more}); {then}")
    _fill(life, name, 0)


def _fill(life: Life, table: str, first: int) -> None:
    life.at_leader(f"INSERT INTO {table} (id, n, body) SELECT {first} + n, n, 'old' FROM generate_series(1, 20) n")
    with life.writer.held() if life.writer else contextlib.nullcontext():
        life.tables[table] = first


def _fresh(life: Life, prefix: str) -> str:
    return f"{prefix}_{life.rng.randrange(10**6)}"


def _month(life: Life, table: str) -> tuple[str, str, int]:
    """Return the name, the bounds and the first id of a table's next partition."""
    first = life.tables.get(table, -MONTH) + MONTH
    return f"{table}_{first // MONTH}", f"FOR VALUES FROM ({first}) TO ({first + MONTH})", first


def _partitioned(life: Life, table: str, key: str) -> None:
    life.deploy(f"CREATE TABLE {table} (id int {key}, n int, body text) PARTITION BY RANGE (id)")
    name, bounds, first = _month(life, table)
    life.deploy(f"CREATE TABLE {name} PARTITION OF {table} {bounds}; {'' if key else f'ALTER TABLE {name} REPLICA IDENTITY FULL'}")
    _fill(life, table, first)


# ---- Traits ----


@trait
def keyless(life: Life) -> None:
    _table(life, "visits", key="")


@trait
def generated(life: Life) -> None:
    _table(life, "totals", "twice int GENERATED ALWAYS AS (2 * n) STORED", key="")
    _table(life, "prices", "gross int GENERATED ALWAYS AS (2 * n) STORED")


@trait
def generated_key(life: Life) -> None:
    _table(life, "codes", "code int GENERATED ALWAYS AS (2 * id) STORED PRIMARY KEY", key="")


@trait
def incomparable(life: Life) -> None:
    life.deploy("CREATE DOMAIN document AS json")
    _table(life, "documents", f"content {life.rng.choice(['json', 'document'])} DEFAULT '{{}}'", key="")


@trait
def partitions(life: Life) -> None:
    _partitioned(life, "public.events", "PRIMARY KEY")


@trait
def keyless_partitions(life: Life) -> None:
    _partitioned(life, "public.logs", "")


@trait
def inheritance(life: Life) -> None:
    """The application writes a parent, whose child has other rows."""
    child = "CREATE TABLE old_actions (PRIMARY KEY (id), CHECK (id < 0), url text) INHERITS (actions)"
    rule = "CREATE RULE old AS ON INSERT TO actions WHERE NEW.id < 0 DO INSTEAD INSERT INTO old_actions VALUES (NEW.id, NEW.n)"
    _table(life, "actions", then=f"{child}; {rule}")
    life.at_leader("INSERT INTO actions (id, n) VALUES (-1, 1), (-2, 2)")
    life.still_tables.append("public.old_actions")


@trait
def forced_policy(life: Life) -> None:
    secured = "ALTER TABLE notes ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY own ON notes USING (n > 0)"
    _table(life, "notes", then=secured)


@trait
def search_path(life: Life) -> None:
    life.deploy("""
        CREATE FUNCTION is_small(n int) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN n < 1000000; END';
        CREATE FUNCTION is_fine(n int) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN is_small(n); END';
        CREATE DOMAIN fine AS int CHECK (is_fine(VALUE))""")
    uses = ["CHECK (is_fine(n))", "amount fine DEFAULT 1", "is_ok bool GENERATED ALWAYS AS (is_fine(n)) STORED"]
    _table(life, "checked", life.rng.choice(uses))


@trait
def not_valid(life: Life) -> None:
    life.deploy("CREATE DOMAIN age AS int")
    _table(life, "people", "age age DEFAULT 1")
    life.at_leader("UPDATE people SET age = -1 WHERE id = 9")
    changes = ["TABLE people ADD CONSTRAINT born CHECK (age > 0)", "DOMAIN age ADD CONSTRAINT born CHECK (VALUE > 0)"]
    life.deploy(f"ALTER {life.rng.choice(changes)} NOT VALID")


@trait
def made_roles(life: Life) -> None:
    """A role that is no superuser creates others."""
    life.at_leader(f"ALTER ROLE {life.owner} CREATEROLE", role="NONE")
    life.at_leader(f"CREATE ROLE {life.name}_guest; CREATE ROLE {life.name}_team; GRANT {life.name}_team TO {life.owner}")


@trait
def odd_settings(life: Life) -> None:
    settings = [
        *("datestyle = 'SQL, DMY'", "timezone = 'Asia/Kathmandu'", "extra_float_digits = 0", "bytea_output = escape"),
        *("search_path = nowhere", "default_transaction_isolation = serializable", "lock_timeout = '1s'"),
    ]
    _table(life, "kinds", "at timestamptz DEFAULT now(), share float8 DEFAULT random(), raw bytea DEFAULT '\\x00ff'")
    life.deploy("; ".join(f"ALTER DATABASE {life.name} SET {each}" for each in life.rng.sample(settings, 4)), role="NONE")


@trait
def timeouts(life: Life) -> None:
    since = {"statement_timeout": 0, "idle_in_transaction_session_timeout": 0, "idle_session_timeout": 14, "transaction_timeout": 17}
    names = [name for name, version in since.items() if life.version >= version]
    life.deploy("; ".join(f"ALTER DATABASE {life.name} SET {name} = '3s'" for name in names), role="NONE")


@trait
def slow_copy(life: Life) -> None:
    """dsdb takes longer for this table than `timeouts` allow, and its rows do not fit into the buffers of a connection."""
    life.deploy("""
        CREATE TABLE blobs (id int PRIMARY KEY, body text CHECK (md5(repeat(body, 8)) <> ''));
        INSERT INTO blobs SELECT n, repeat('x', 1000000) FROM generate_series(1, 200) n""")


@trait
def odd_names(life: Life) -> None:
    life.deploy('CREATE SCHEMA "My Shop"')
    _table(life, '"My Shop"."order"')


@trait
def unlogged(life: Life) -> None:
    life.deploy("CREATE UNLOGGED TABLE cache (k text); INSERT INTO cache VALUES ('warm')")
    life.still_tables.append("public.cache")


# ---- Steps ----


@step
def add_column(life: Life) -> None:
    life.deploy(f"ALTER TABLE {life.rng.choice(sorted(life.tables))} ADD {_fresh(life, 'c')} int NOT NULL DEFAULT 7")


@step
def add_random_column(life: Life) -> None:
    """Each server computes other values for the old rows."""
    tables = [name for name in sorted(life.tables) if name in ("public.users", "public.events")]
    life.deploy(f"ALTER TABLE {life.rng.choice(tables)} ADD {_fresh(life, 'c')} uuid NOT NULL DEFAULT gen_random_uuid()")


@step
def add_generated_column(life: Life) -> None:
    life.deploy(f"ALTER TABLE {life.rng.choice(sorted(life.tables))} ADD {_fresh(life, 'c')} int GENERATED ALWAYS AS (n + 1) STORED")


@step
def add_table(life: Life) -> None:
    _table(life, _fresh(life, "added"), key=life.rng.choice(["PRIMARY KEY", ""]))


@step
def add_seeded_table(life: Life) -> None:
    """The deploy inserts rows, and so does it on both servers."""
    name = _fresh(life, "public.seeded")
    life.deploy(f"CREATE TABLE {name} (id int PRIMARY KEY, at timestamptz DEFAULT now()); INSERT INTO {name} VALUES (1)")
    life.still_tables.append(name)


@step
def replace_key(life: Life) -> None:
    """A table is written while it has no key."""
    table = life.rng.choice([name for name in ("users", "events") if f"public.{name}" in life.tables])
    drop, add = f"ALTER TABLE {table} DROP CONSTRAINT {table}_pkey", f"ALTER TABLE {table} ADD PRIMARY KEY (id)"
    life.at_leader(f"{drop}; COMMIT; {life.writer.changes(f'public.{table}')}; COMMIT; {add}")


@step
def drop_key(life: Life) -> None:
    """The follower loses the key last, when it has all changes that need it."""
    name = _fresh(life, "loose")
    _table(life, name)
    life.achieve(lambda: life.migrate("--copy-again", name))
    life.at_leader(f"ALTER TABLE {name} DROP CONSTRAINT {name}_pkey")
    life.write_everywhere()
    life.wait_equal("after a key was dropped", [f"public.{name}"])
    life.sql(life.follower, f"ALTER TABLE {name} DROP CONSTRAINT {name}_pkey", role=life.owner)
    life.deploy(f"ALTER TABLE {name} REPLICA IDENTITY FULL")


@step
def unlog_table(life: Life) -> None:
    """A followed table becomes unlogged, perhaps just for a load.  The application does not write it, because a crash empties it."""
    name, other = _fresh(life, "public.staged"), life.rng.choice(sorted(life.tables))
    life.deploy(f"CREATE TABLE {name} (id int PRIMARY KEY)")
    life.achieve(lambda: life.migrate("--copy-again", name))
    unlog = f"ALTER TABLE IF EXISTS {name} ALTER id SET DEFAULT 1, SET UNLOGGED"
    life.deploy(life.rng.choice([f"ALTER TABLE {other} ALTER n DROP DEFAULT; {unlog}", f"DO $$BEGIN EXECUTE lower('{unlog}'); END$$"]))
    life.at_leader(f"INSERT INTO {name} VALUES (1), (2); DELETE FROM {name} WHERE id = 1")
    if life.rng.random() < 0.5:
        life.deploy(f"ALTER TABLE {name} SET LOGGED")
    life.still_tables.append(name)


@step
def virtual_column(life: Life) -> None:
    """A table is written while it has a virtual column and no key.  dsdb lacks such columns, so the deploy is taken back."""
    if life.version < 18 or life.dsdb_leads:
        return
    table = life.rng.choice([name for name in ("users", "events") if f"public.{name}" in life.tables])
    alter, changes = f"ALTER TABLE {table}", life.writer.changes(f"public.{table}")
    first, second = life.rng.sample(["ADD shown int GENERATED ALWAYS AS (n + 1) VIRTUAL", f"DROP CONSTRAINT {table}_pkey"], 2)
    life.at_leader(f"{alter} {first}; COMMIT; {alter} {second}; COMMIT; {changes}; COMMIT; {alter} DROP shown, ADD PRIMARY KEY (id)")
    life.achieve(life.migrate)


@step
def forgotten_deploy(life: Life) -> None:
    life.owed.append(f"CREATE INDEX {_fresh(life, 'i')} ON users (n)")
    life.at_leader(life.owed[-1])


@step
def next_month(life: Life) -> None:
    """Cron creates a partition on both servers, and nobody runs a command."""
    for table in [name for name in ("public.events", "public.logs") if name in life.tables]:
        name, bounds, first = _month(life, table)
        attached = f"CREATE TABLE {name} (LIKE {table} INCLUDING ALL); ALTER TABLE {table} ATTACH PARTITION {name} {bounds}"
        life.deploy(life.rng.choice([f"CREATE TABLE {name} PARTITION OF {table} {bounds}", attached]))
        _fill(life, table, first)
        life.write_everywhere()
        if table == "public.events":
            life.wait_equal("after a new partition", [name])


@step
def loaded_month(life: Life) -> None:
    """A table is filled, and then attached.  No change of it follows, and only dsdb's subscription can notice it."""
    name, first = _fresh(life, "public.events"), -MONTH * (len(life.still_tables) + 1)
    if "public.events" not in life.tables:
        return
    life.deploy(f"CREATE TABLE {name} (LIKE events INCLUDING ALL)")
    life.at_leader(f"INSERT INTO {name} (id) VALUES ({first})")
    life.deploy(f"ALTER TABLE events ATTACH PARTITION {name} FOR VALUES FROM ({first}) TO ({first + MONTH})")
    life.still_tables.append(name)
    if not life.dsdb_leads:
        life.wait_equal("after a full table was attached", [name])


@step
def old_month(life: Life) -> None:
    """Cron empties a partition, or takes it out."""
    if "public.events" not in life.tables:
        return
    next_month(life)
    name = f"public.events_{life.tables['public.events'] // MONTH - 1}"
    if life.rng.random() < 0.5:
        life.at_leader(f"TRUNCATE {name}")
        life.wait_equal("after the TRUNCATE of a partition", [name])
    else:
        life.deploy(f"ALTER TABLE events DETACH PARTITION {name}")
        life.at_leader(f"UPDATE {name} SET body = 'archived'")
        life.still_tables.append(name)


@step
def change_roles(life: Life) -> None:
    ann, staff, new = f"{life.name}_ann", f"{life.name}_staff", _fresh(life, life.name)
    changes = [
        *(f"ALTER ROLE {ann} PASSWORD '{new}'", f"ALTER ROLE {ann} NOLOGIN CONNECTION LIMIT 3", f"ALTER ROLE {ann} SET timezone = 'UTC'"),
        *(f"ALTER ROLE {ann} VALID UNTIL '2100-01-01'", f"GRANT {staff} TO {ann}", f"REVOKE {staff} FROM {ann}"),
        *(f"CREATE ROLE {new} LOGIN IN ROLE {staff}", f"GRANT CREATE ON DATABASE {life.name} TO {ann}"),
    ]
    life.at_leader("; ".join([changes[0], *life.rng.sample(changes[1:], 3)]), role="NONE")


@step
def change_rights(life: Life) -> None:
    table = life.rng.choice(sorted(life.tables))
    life.at_leader(f"REVOKE SELECT ON users FROM {life.name}_staff; GRANT UPDATE ON {table} TO {life.name}_ann")


@step
def take_tickets(life: Life) -> None:
    life.at_leader(life.rng.choice(["SELECT nextval('tickets')", f"SELECT setval('tickets', {life.rng.randint(1, 99)}, false)"]))


@step
def stray_write(life: Life) -> None:
    """Somebody changes a row at the follower."""
    life.sql(life.follower, "SET session_replication_role = replica; UPDATE users SET body = 'stray' WHERE id = 7")


@step
def euro(life: Life) -> None:
    """A character that PostgreSQL's encoding lacks.  Nothing can carry it, so the check must have warned, and the command must tell."""
    if not life.dsdb_leads or life.sql(life.source, "SHOW server_encoding") != [("LATIN1",)]:
        return
    life.require_announced("LATIN1")
    life.at_leader("INSERT INTO users (id, n, body) VALUES (-1, 1, '€')")
    life.pay()
    code, said = life.migrate("--check")
    if not code or "--restart-way-back" not in said:
        raise FaultError(f"the way back is stuck, and the check does not say what to do:\n{said}")
    life.at_leader("DELETE FROM users WHERE id = -1")
    life.achieve(lambda: life.migrate("--restart-way-back"))
    life.wait_equal("after a restart of the way back", ["public.ledger"])


@step
def restart_postgres(life: Life) -> None:
    with life.writer.disturbed():
        life.postgres.kill()
        life.postgres.start()
        life.wait_writing()


@step
def restart_dsdb(life: Life) -> None:
    with life.writer.disturbed():
        node = life.rng.choice(life.cluster.nodes)
        node.kill()
        node.start()
        life.wait_writing()


@step
def run_again(life: Life) -> None:
    life.migrate(stop=life.rng.choice([None, (signal.SIGKILL, life.rng.uniform(1, 6))]))


# ---- Switches ----


@switching
def switch(life: Life) -> None:
    life.switch()


@switching
def interrupted_switch(life: Life) -> None:
    life.switch(stop=(life.rng.choice([signal.SIGTERM, signal.SIGKILL]), life.rng.uniform(1, 12)))


@switching
def busy_switch(life: Life) -> None:
    """A transaction that has written all tables stays open, so the switch does not get their locks beforehand."""

    @contextlib.contextmanager
    def open_transaction() -> Iterator[None]:
        with contextlib.closing(psycopg.connect(life.leader, autocommit=True)) as connection:
            connection.execute(SESSION)
            connection.execute("BEGIN; " + "; ".join(f"UPDATE {table} SET n = 5 WHERE id = {at + 5}" for table, at in life.tables.items()))
            yield

    life.switch(beside=open_transaction)
