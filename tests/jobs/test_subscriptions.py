"""Subscriptions to a real PostgreSQL, over TLS with SCRAM: the first copy, changes of all kinds, and failures."""

import datetime
import itertools
import os
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
import trio
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from dsdb.postgres_client.link import open_link
from dsdb.postgres_client.publishers import PostgresPublisher, PostgresPublishers
from dsdb.sql.ports.publishers import SourceError
from dsdb.testing import Server
from tests.differential.postgres import NoPostgresError, PostgresServer

pytestmark = pytest.mark.long

WAIT_S = 120
PASSWORD = "tiger s3cret"
_numbers = itertools.count(1)


def write_certificate(folder: Path) -> None:
    """Give a data folder a key, and a certificate that it has signed itself."""
    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string("CN=127.0.0.1")
    days = datetime.datetime(2020, 1, 1), datetime.datetime(2120, 1, 1)
    certificate = x509.CertificateBuilder(name, name, key.public_key(), 1, *days).sign(key, hashes.SHA256())
    (folder / "server.crt").write_bytes(certificate.public_bytes(Encoding.PEM))
    (folder / "server.key").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    (folder / "server.key").chmod(0o600)
    os.chown(folder / "server.key", folder.stat().st_uid, -1)


@pytest.fixture(scope="module")
def postgres() -> Iterator[PostgresServer]:
    try:
        server = PostgresServer(settings={"wal_level": "logical", "datestyle": "SQL, DMY", "extra_float_digits": 0})
    except NoPostgresError as error:
        pytest.skip(str(error))
    with server:
        rules = server.folder / "data" / "pg_hba.conf"
        rules.write_text("hostssl all reader 127.0.0.1/32 scram-sha-256\nhost all reader all reject\n" + rules.read_text())
        write_certificate(rules.parent)
        with psycopg.connect(server.conninfo, autocommit=True) as connection:
            connection.execute(f"CREATE ROLE reader LOGIN REPLICATION PASSWORD '{PASSWORD}' IN ROLE pg_read_all_data")
            connection.execute("ALTER SYSTEM SET ssl = on")
        server.kill()
        server.start()
        yield server


@pytest.fixture(scope="module")
def server() -> Iterator[Server]:
    with closing(Server()) as server:
        yield server


def wait_for(look: Callable[[], object], shown: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_S
    while not look():
        assert time.monotonic() < deadline, shown()
        time.sleep(0.05)


class Pair:
    """A new database at the source, and one here."""

    def __init__(self, postgres: PostgresServer, server: Server) -> None:
        self.name = f"s{next(_numbers)}"
        with psycopg.connect(postgres.conninfo, autocommit=True) as connection:
            connection.execute(f"CREATE DATABASE {self.name}")
        self._address = f"{postgres.conninfo} dbname={self.name}"
        secure = f"sslmode=verify-full sslrootcert={postgres.folder}/data/server.crt channel_binding=require"
        self.conninfo = f"{self._address} {secure} user=reader password=''{PASSWORD}''"
        self.connect_source()
        self.here = psycopg.connect(server.create_database().url, autocommit=True)

    def connect_source(self) -> None:
        self.source = psycopg.connect(self._address, autocommit=True, options="-c datestyle=ISO -c extra_float_digits=1")

    def both(self, text: str) -> None:
        self.source.execute(text)
        self.here.execute(text)

    def subscribe(self, published: str = "ALL TABLES", options: str = "enabled") -> None:
        self.source.execute(f"CREATE PUBLICATION p FOR {published}")
        self.here.execute(f"CREATE SUBSCRIPTION {self.name} CONNECTION '{self.conninfo}' PUBLICATION p WITH ({options})")

    def alter(self, action: str) -> None:
        self.here.execute(f"ALTER SUBSCRIPTION {self.name} {action}")

    def value(self, query: str) -> object:
        return self.here.execute(query).fetchall()[0][0]

    def shown(self, column: str) -> object:
        return self.value(f"SELECT {column} FROM system.subscriptions WHERE name = '{self.name}'")

    def wait(self, condition: str) -> None:
        wait_for(lambda: self.shown(condition), lambda: self.shown("row(state, error, applied_lsn)::text"))

    def catch_up(self, *tables: str) -> None:
        """Wait for all that the source has committed, and compare some tables."""
        [(lsn,)] = self.source.execute("SELECT pg_current_wal_flush_lsn()::text").fetchall()
        self.wait(f"state = 'failed' OR state = 'following' AND pg_wal_lsn_diff(applied_lsn, '{lsn}') >= 0")
        assert self.shown("error") is None
        for table in tables:
            query = f"SELECT t::text FROM {table} t"
            assert sorted(self.here.execute(query)) == sorted(self.source.execute(query)), table

    def failure(self) -> str:
        self.wait("state = 'failed'")
        return str(self.shown("error"))


@pytest.fixture
def pair(postgres: PostgresServer, server: Server) -> Iterator[Pair]:
    pair = Pair(postgres, server)
    try:
        yield pair
        pair.here.execute(f"DROP SUBSCRIPTION IF EXISTS {pair.name}")
        assert not pair.source.execute("SELECT FROM pg_replication_slots WHERE slot_name = %s", [pair.name]).fetchall()
    finally:
        pair.source.close()
        pair.here.close()


_VALUES = {
    "int2": "-3", "int8": "9223372036854775807", "numeric": "1.500", "numeric(6, 2)": "1.5", "float4": "0.1",
    "float8": "0.30000000000000004",
    "bool": "t", "text": "tab\t line\n \\N \\. ü", "varchar(5)": "", "char(4)": "a", "bytea": "\\x00ff",
    "date": "2024-03-02", "time": "01:02:03.5", "timetz": "01:02:03+05", "timestamp": "infinity", "timestamptz": "2024-03-02 10:00+05:30",
    "interval": "-1 month 2 days -3 s", "uuid": "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "json": '{"b": 1,  "a": 2}',
    "inet": "10.0.0.1/8", "macaddr": "08:00:2b:01:02:03", "bit(3)": "101", "int[]": "{{1,2},{3,NULL}}", "text[]": '{"a b","\\\\"}',
    "int4range": "[1,5)", "tstzmultirange": "{[2024-01-01,)}", "tsvector": "a:1 b:2", "mood": "ok", "two": '(1,"x y")', "positive": "4",
    "money": "-1234.5", "xml": "<a>ü</a>", "point": "0.1,2", "box[]": "{0,0,1,1;2,2,3,3}", "regclass": "keyed", "jsonb": '{"a": [1.0]}',
}  # fmt: skip


def test_all_kinds_of_tables_and_values_are_copied_and_followed(pair: Pair) -> None:
    columns = ", ".join([f"c{at} {type_}" for at, type_ in enumerate(_VALUES)])
    values = ", ".join([f"$${value}$$" for value in _VALUES.values()])
    pair.both(f"""
        CREATE TYPE mood AS ENUM ('sad', 'ok'); CREATE TYPE two AS (a int, b text); CREATE DOMAIN positive AS int CHECK (VALUE > 0);
        CREATE TABLE keyed (
            id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, n int UNIQUE, long text, twice int GENERATED ALWAYS AS (2 * n) STORED);
        CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES keyed ON DELETE CASCADE);
        CREATE TABLE typed (id int, {columns});
        CREATE SCHEMA "Odd"; CREATE TABLE "Odd"."a b" (code text NOT NULL, n int); CREATE UNIQUE INDEX code ON "Odd"."a b" (code);
    """)
    pair.source.execute(f"""
        ALTER TABLE keyed ALTER long SET STORAGE EXTERNAL; ALTER TABLE typed REPLICA IDENTITY FULL;
        ALTER TABLE "Odd"."a b" REPLICA IDENTITY USING INDEX code;
        INSERT INTO keyed (n, long) SELECT g, repeat('x', g % 3 * 3000) FROM generate_series(1, 300) g;
        INSERT INTO child SELECT g, g FROM generate_series(1, 300) g;
        INSERT INTO typed SELECT g / 2, {values} FROM generate_series(0, 5) g; INSERT INTO typed VALUES (9), (9);
        INSERT INTO "Odd"."a b" VALUES ('a', 1), ('b', 2);
    """)
    tables = ("keyed", "child", "typed", '"Odd"."a b"')
    pair.subscribe()
    pair.source.execute("UPDATE keyed SET n = -n WHERE id < 9")
    pair.catch_up(*tables)
    assert pair.shown("row(copied_rows, tables, copied_tables)::text") == "(610,4,4)"
    assert pair.value("SELECT string_agg(srsubstate::text, '') FROM pg_subscription_rel") == "rrrr"
    for text in (
        "UPDATE keyed SET n = n + 1000; DELETE FROM keyed WHERE id > 280",
        "DELETE FROM child WHERE id = 2; UPDATE keyed SET id = DEFAULT WHERE id = 2",
        f"INSERT INTO typed VALUES (7, {values}); UPDATE typed SET id = id + 10 WHERE id IN (1, 7)",
        "DELETE FROM typed WHERE ctid IN (SELECT min(ctid) FROM typed GROUP BY id HAVING count(*) > 1)",
        """UPDATE "Odd"."a b" SET code = 'c' WHERE n = 1; UPDATE "Odd"."a b" SET n = 5; DELETE FROM "Odd"."a b" WHERE code = 'b'""",
    ):
        pair.source.execute(text)
    pair.catch_up(*tables)
    pair.source.execute("INSERT INTO keyed (n) VALUES (0); TRUNCATE keyed CASCADE; INSERT INTO keyed (n) VALUES (0)")
    pair.source.execute("INSERT INTO child SELECT g FROM generate_series(1, 15000) g; UPDATE child SET id = -id WHERE id % 100 = 0")
    pair.catch_up(*tables)
    pair.wait("lag_bytes = 0 AND lag_seconds < 60")


def test_filters_lists_and_refreshes_choose_what_comes(pair: Pair) -> None:
    pair.source.execute("""
        CREATE TABLE t (id int PRIMARY KEY, a text, secret text); INSERT INTO t SELECT g, 'a', 's' FROM generate_series(1, 4) g;
        CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE low PARTITION OF parts DEFAULT;
        INSERT INTO parts VALUES (1); CREATE PUBLICATION roots FOR TABLE parts WITH (publish_via_partition_root)
    """)
    pair.here.execute("CREATE TABLE t (own int DEFAULT 7, a text, id bigint PRIMARY KEY)")
    pair.here.execute("CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE rest PARTITION OF parts DEFAULT")
    pair.here.execute("CREATE TABLE one PARTITION OF parts FOR VALUES IN (1)")
    pair.subscribe("TABLE t (id, a) WHERE (id % 2 = 0)")
    pair.source.execute("UPDATE t SET id = 6 WHERE id = 1; UPDATE t SET id = 5 WHERE id = 2; INSERT INTO t VALUES (7), (8)")
    pair.catch_up()
    assert pair.here.execute("SELECT * FROM t ORDER BY id").fetchall() == [(7, "a", 4), (7, "a", 6), (7, None, 8)]
    pair.alter("ADD PUBLICATION roots")
    pair.source.execute("INSERT INTO parts VALUES (2)")
    pair.catch_up("parts")
    pair.source.execute("UPDATE parts SET id = 4 WHERE id = 1")
    pair.catch_up("parts")
    pair.both("CREATE TABLE later (id int)")
    pair.source.execute("ALTER PUBLICATION p ADD TABLE later; INSERT INTO later VALUES (1)")
    assert '"public.later" is new in the publication' in pair.failure()
    pair.alter("DROP PUBLICATION roots")
    pair.source.execute("INSERT INTO parts VALUES (3); INSERT INTO later VALUES (2)")
    pair.catch_up("later")
    assert (pair.value("SELECT count(*) FROM parts"), pair.shown("tables")) == (2, 2)


def test_partitions_are_followed_one_by_one_and_truncated_together(pair: Pair) -> None:
    pair.both("""
        CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id);
        CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1, 2); CREATE TABLE p2 PARTITION OF p DEFAULT;
        CREATE TABLE c (id int REFERENCES p) PARTITION BY LIST (id); CREATE TABLE c1 PARTITION OF c DEFAULT
    """)
    pair.source.execute("INSERT INTO p VALUES (1), (2), (3); INSERT INTO c VALUES (1)")
    pair.subscribe()
    for text in ("SELECT", "UPDATE p SET id = id + 10 WHERE id > 1", "TRUNCATE p, c; INSERT INTO p VALUES (1)"):
        pair.source.execute(text)
        pair.catch_up("p1", "p2", "c")


def test_a_new_partition_is_followed_without_a_refresh(pair: Pair) -> None:
    pair.both("CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1)")
    pair.subscribe("TABLE p")
    attach = "ALTER TABLE p ATTACH PARTITION p2 FOR VALUES IN (2, 3)"
    pair.source.execute(f"CREATE TABLE p2 (LIKE p INCLUDING ALL); INSERT INTO p2 VALUES (2); {attach}")
    pair.source.execute("INSERT INTO p VALUES (1), (3)")
    assert '"public.p2" is new in the publication' in pair.failure()
    pair.here.execute(f"CREATE TABLE p2 (LIKE p INCLUDING ALL); INSERT INTO p2 VALUES (2); {attach}")
    pair.alter("ENABLE")
    assert '"public.p2" is new in the publication' in pair.failure()  # a copy would add to its rows
    pair.here.execute("DELETE FROM p2")
    pair.wait("state = 'following' AND tables = 2")
    pair.catch_up("p")
    pair.both("DROP TABLE p2; CREATE TABLE p2 PARTITION OF p DEFAULT")
    pair.source.execute("INSERT INTO p VALUES (4)")
    wait_for(lambda: pair.value("SELECT array_agg(id ORDER BY id) FROM p") == [1, 4], lambda: pair.shown("error"))


def test_a_conflict_stops_it_until_somebody_acts(pair: Pair) -> None:
    pair.both("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1)")
    pair.subscribe(options="disable_on_error")
    assert all(part in pair.failure() for part in ("(id)=(1) already exists", 'first copy of table "public.t"', "ENABLE"))
    assert pair.value(f"SELECT subenabled FROM pg_subscription WHERE subname = '{pair.name}'") is False
    pair.here.execute("DELETE FROM t")
    pair.alter("SET (disable_on_error = false)")
    pair.alter("ENABLE")
    pair.catch_up("t")
    pair.here.execute("INSERT INTO t VALUES (3, 0)")
    for number in (2, 3, 4):
        pair.source.execute(f"INSERT INTO t VALUES ({number}, 1)")
    skip = pair.failure().partition("instead, run ")[2].partition(". ")[0]
    assert pair.value("SELECT array_agg(id ORDER BY id) FROM t") == [1, 2, 3]
    pair.here.execute(skip)
    pair.source.execute("UPDATE t SET n = 0 WHERE id = 3")
    pair.catch_up("t")
    pair.source.execute("ALTER TABLE t ADD m int; UPDATE t SET m = 1")
    assert 'lacks column "m"' in pair.failure()
    pair.here.execute("ALTER TABLE t ADD m int")
    pair.wait("state = 'following'")
    pair.catch_up("t")
    assert pair.value(
        f"SELECT apply_error_count >= 2 AND sync_error_count = 1 FROM pg_stat_subscription_stats WHERE subname = '{pair.name}'"
    )


def test_it_survives_the_source_and_refuses_a_gap(pair: Pair, postgres: PostgresServer) -> None:
    pair.both("CREATE TABLE t (n int)")
    pair.subscribe()
    pair.catch_up()
    pair.source.execute("INSERT INTO t VALUES (1)")
    pair.catch_up("t")
    pair.source.close()
    postgres.kill()
    try:
        pair.wait("state = 'retrying'")
        with pytest.raises(psycopg.OperationalError, match=r"(?s)could not drop replication slot.*slot_name = NONE"):
            pair.here.execute(f"DROP SUBSCRIPTION {pair.name}")
    finally:
        postgres.start()
        pair.connect_source()
    pair.source.execute("INSERT INTO t VALUES (2)")
    pair.catch_up("t")
    pair.alter("DISABLE")
    is_free = f"SELECT FROM pg_replication_slots WHERE slot_name = '{pair.name}' AND NOT active"
    wait_for(lambda: pair.source.execute(is_free).fetchall(), lambda: is_free)
    pair.source.execute("INSERT INTO t VALUES (3)")
    pair.source.execute(f"SELECT pg_replication_slot_advance('{pair.name}', pg_current_wal_lsn())")
    pair.alter("ENABLE")
    assert "changes may be missing" in pair.failure()
    pair.alter(f"SET (slot_name = {pair.name})")
    pair.source.execute("INSERT INTO t VALUES (4)")
    pair.catch_up()
    assert pair.value("SELECT array_agg(n ORDER BY n) FROM t") == [1, 2, 4]


def test_a_copy_that_breaks_leaves_no_half_table_and_goes_on_from_another_snapshot(pair: Pair) -> None:
    pair.both("CREATE TABLE a (n int); CREATE TABLE b (n int)")
    pair.source.execute("INSERT INTO a VALUES (1); INSERT INTO b SELECT generate_series(1, 200000)")
    pair.here.execute("ALTER TABLE b ADD CONSTRAINT not_last CHECK (n < 200000)")
    pair.subscribe(options="disable_on_error")
    assert "not_last" in pair.failure()
    assert pair.value("SELECT ARRAY[(SELECT count(*) FROM a), (SELECT count(*) FROM b)]") == [1, 0]
    pair.source.execute("INSERT INTO a VALUES (2); INSERT INTO b VALUES (0)")
    pair.here.execute("ALTER TABLE b DROP CONSTRAINT not_last")
    pair.alter("ENABLE")
    pair.catch_up("a")
    assert pair.value("SELECT count(*) FROM b") == 200_001


@pytest.mark.parametrize(
    "change",
    [
        "ALTER TABLE t ALTER n TYPE int USING n + 0",
        "ALTER TABLE p ALTER m TYPE int USING m + 0",
        "ALTER TABLE t RENAME TO old; CREATE TABLE t (n int)",
    ],
)
def test_a_snapshot_is_given_up_if_a_table_would_look_empty_in_it(pair: Pair, change: str) -> None:
    pair.source.execute("""
        CREATE TABLE t (n int); CREATE TABLE p (n int, m int) PARTITION BY LIST (n); CREATE TABLE leaf PARTITION OF p DEFAULT;
        INSERT INTO t VALUES (1); INSERT INTO p VALUES (1, 1); CREATE PUBLICATION p FOR TABLE t, p WITH (publish_via_partition_root)
    """)

    async def main() -> None:
        async with PostgresPublishers().connect(pair.conninfo.replace("''", "'"), "test") as source:
            await source.begin_snapshot(pair.name + "_copy")
            tables = await source.tables(["p"])
            pair.source.execute(change)
            with pytest.raises(SourceError, match="just after the snapshot"):
                await source.keep(tables)

    trio.run(main)


def test_values_are_not_rounded_after_the_source_has_raised_a_scale(pair: Pair) -> None:
    pair.both("CREATE TABLE t (n numeric(6, 2))")
    pair.source.execute("INSERT INTO t VALUES (1)")
    pair.subscribe()
    pair.catch_up("t")
    pair.source.execute("ALTER TABLE t ALTER n TYPE numeric(8, 4); INSERT INTO t VALUES (1.2345)")
    pair.wait("state = 'failed' OR (SELECT count(*) FROM t) > 1")
    assert 'changed the type of column "n"' in str(pair.shown("error"))
    pair.here.execute("ALTER TABLE t ALTER n TYPE numeric(8, 4)")
    pair.alter("ENABLE")
    pair.catch_up("t")


def test_a_refresh_does_not_take_the_rows_of_a_replaced_table_for_its_copy(pair: Pair) -> None:
    pair.both("CREATE TABLE t (n int)")
    pair.subscribe("TABLE t")
    pair.catch_up()
    pair.source.execute("DROP TABLE t; CREATE TABLE t AS SELECT 1 AS n; ALTER PUBLICATION p ADD TABLE t")
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="has been replaced"):
        pair.alter("REFRESH PUBLICATION")
    pair.here.execute("DROP TABLE t; CREATE TABLE t (n int)")
    pair.alter("REFRESH PUBLICATION")
    pair.catch_up("t")


def test_a_change_without_an_identity_hits_no_row(pair: Pair) -> None:
    pair.source.execute("CREATE TABLE p (n int) PARTITION BY LIST (n); CREATE TABLE leaf PARTITION OF p (PRIMARY KEY (n)) DEFAULT")
    pair.here.execute("CREATE TABLE p (n int PRIMARY KEY)")
    pair.subscribe("TABLE p WITH (publish_via_partition_root)")
    pair.source.execute("INSERT INTO p VALUES (1), (2)")
    pair.catch_up("p")
    pair.source.execute("DELETE FROM p WHERE n = 2")
    pair.wait("state = 'failed' OR (SELECT count(*) FROM p) < 2")
    assert pair.value("SELECT array_agg(n ORDER BY n) FROM p") == [1, 2]
    assert "no replica identity" in pair.failure()


def test_it_goes_on_after_its_owner_was_replaced_and_dropped(pair: Pair) -> None:
    pair.both("CREATE TABLE t (n int)")
    pair.here.execute("CREATE ROLE leaving SUPERUSER")
    pair.subscribe()
    pair.alter("OWNER TO leaving")
    pair.catch_up()
    pair.here.execute("REASSIGN OWNED BY leaving TO root; DROP ROLE leaving")
    pair.source.execute("INSERT INTO t VALUES (1)")
    wait_for(lambda: pair.value("SELECT count(*) FROM t"), lambda: pair.shown("error"))


def test_passwords_are_shown_nowhere(pair: Pair) -> None:
    pair.here.execute("SET log_min_duration_statement = 0")
    with pytest.raises(psycopg.OperationalError, match="password authentication failed") as refusal:
        pair.here.execute(f"CREATE SUBSCRIPTION x CONNECTION '{pair.conninfo.replace('tiger', 'lion')}' PUBLICATION p")
    pair.subscribe()
    pair.alter(f"CONNECTION '{pair.conninfo} connect_timeout=60'")
    pair.catch_up()
    own = ("subscriptions", "jobs", "sessions", "statement_statistics", "slow_statements", "audit", "events")
    for table in ("pg_subscription", "pg_stat_statements", "pg_stat_activity", *[f"system.{name}" for name in own]):
        assert "s3cret" not in f"{pair.here.execute(f'SELECT * FROM {table}').fetchall()} {refusal.value}", table


def test_two_databases_of_dsdb_follow_each_other_without_a_loop(server: Server) -> None:
    databases = [server.create_database(), server.create_database()]
    with psycopg.connect(databases[0].url, autocommit=True) as first, psycopg.connect(databases[1].url, autocommit=True) as second:

        def wait_for_rows(rows: list[tuple[int, int]]) -> None:
            for each in (first, second):
                wait_for(lambda: sorted(each.execute("TABLE t")) == rows, lambda: each.execute("TABLE system.subscriptions").fetchall())  # noqa: B023

        for each in (first, second):
            each.execute("CREATE TABLE t (id int PRIMARY KEY, n int UNIQUE); CREATE PUBLICATION p FOR TABLE t")
        first.execute("INSERT INTO t VALUES (1, 1), (2, 2)")
        second.execute(f"CREATE SUBSCRIPTION forth CONNECTION '{databases[0].url}' PUBLICATION p WITH (origin = none)")
        first.execute(f"CREATE SUBSCRIPTION back CONNECTION '{databases[1].url}' PUBLICATION p WITH (origin = none, copy_data = false)")
        first.execute("UPDATE t SET n = 3 - n")
        wait_for_rows([(1, 2), (2, 1)])
        second.execute("INSERT INTO t VALUES (3, 3); DELETE FROM t WHERE id = 1")
        wait_for_rows([(2, 1), (3, 3)])
        first.execute("TRUNCATE t; INSERT INTO t VALUES (4, 4)")
        wait_for_rows([(4, 4)])
        first.execute("DROP SUBSCRIPTION back")
        second.execute("DROP SUBSCRIPTION forth")


@pytest.mark.parametrize(("options", "limit"), [("", "15s"), ("options='-c wal_sender_timeout=5min'", "5min")])
def test_the_source_soon_frees_the_slot_of_a_silent_node(postgres: PostgresServer, options: str, limit: str) -> None:
    async def limit_of_stream() -> object:
        async with open_link(f"{postgres.conninfo} {options}", replication="database") as link:
            with pytest.raises(SourceError, match="does not exist"):
                await PostgresPublisher(link).begin_changes("absent", 0, ["p"])
            return await link.query("SHOW wal_sender_timeout")

    assert trio.run(limit_of_stream) == [[limit]]
