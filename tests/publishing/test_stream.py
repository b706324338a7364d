"""What a replication slot sends, and who may use it, on a node in simulated time."""

import random
from contextlib import suppress

import msgspec
import pytest
import trio

from dsdb.node.http.job_metrics import job_metrics
from dsdb.publishing import sorted_changes, transactions
from dsdb.sql.catalog.jobs.subscriptions import ORIGINS, Origin
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.builtin.pg_lsn import lsn_number, lsn_text
from dsdb.storage.keys import encode_id
from dsdb.store.requests.change_reads import ChangeReads
from tests.node.hosts import Hosts, simulate, until
from tests.publishing.consumer import Consumer, RefusedError, connect
from tests.publishing.scene import Scene, on_a_node, refused, three_nodes
from tests.session.postgres_client import query

CUT_SCHEMA = """
    CREATE TABLE t (k INT, id INT, PRIMARY KEY (k, id)) PARTITION BY LIST (k); CREATE TABLE one PARTITION OF t FOR VALUES IN (1);
    CREATE TABLE two PARTITION OF t FOR VALUES IN (2); CREATE TABLE a (id INT PRIMARY KEY); CREATE SCHEMA s;
    CREATE PUBLICATION p FOR TABLE t, a WITH (publish_via_partition_root)"""
_DETACH, _ATTACH = "ALTER TABLE t DETACH PARTITION two", "ALTER TABLE t ATTACH PARTITION two FOR VALUES IN (2)"
_LEAVE, _JOIN = "ALTER PUBLICATION p DROP TABLE a", "ALTER PUBLICATION p ADD TABLE a"
CUT_TRANSACTIONS = {
    f"INSERT INTO t VALUES (2, 1); {_DETACH}; INSERT INTO t VALUES (1, 1)": ["insert t 2,1", "insert t 1,1"],
    f"INSERT INTO two VALUES (2, 2); {_ATTACH}": [],
    f"{_DETACH}; INSERT INTO two VALUES (2, 3); {_ATTACH}": [],
    "INSERT INTO t VALUES (2, 4); TRUNCATE two; INSERT INTO t VALUES (2, 5)": ["insert t 2,4", "insert t 2,5"],
    "INSERT INTO t VALUES (2, 6); DROP TABLE two; TRUNCATE t": ["insert t 2,6", "truncate t"],
    "CREATE TABLE two PARTITION OF t DEFAULT; INSERT INTO t VALUES (3, 1); DROP TABLE two": ["insert t 3,1"],
    f"INSERT INTO a VALUES (1); {_LEAVE}": ["insert a 1"],
    f"{_JOIN}; INSERT INTO a VALUES (2); {_LEAVE}": ["insert a 2"],
    f"INSERT INTO a VALUES (3); {_JOIN}": [],
    "INSERT INTO a VALUES (4); ALTER PUBLICATION p SET TABLE t, a WHERE (id > 4)": ["insert a 4"],
    "INSERT INTO a VALUES (5); ALTER TABLE a RENAME TO b": ["insert a 5"],
    "ALTER TABLE b ADD n INT; INSERT INTO b VALUES (6, 6); ALTER TABLE b SET SCHEMA s": ["insert b 6,6"],
    "TRUNCATE s.b; INSERT INTO s.b VALUES (7, 7); DROP TABLE s.b CASCADE": ["truncate b", "insert b 7,7"],
}
"""With the changes that PostgreSQL 15 sends."""


@on_a_node
async def test_transactions_have_the_net_changes_of_published_rows(scene: Scene) -> None:
    await scene.follow(
        """CREATE TYPE mood AS ENUM ('glad'); CREATE TABLE t (id INT PRIMARY KEY, m mood, r REGCLASS); CREATE TABLE other (id INT);
        CREATE TABLE keyless (n INT); ALTER TABLE keyless REPLICA IDENTITY FULL; CREATE TABLE log (n INT);
        CREATE TABLE part (id INT PRIMARY KEY, code INT NOT NULL UNIQUE, secret TEXT);
        ALTER TABLE part REPLICA IDENTITY USING INDEX part_code_key;
        CREATE PUBLICATION p FOR TABLE t, keyless, part (id, code) WHERE (code > 10);
        CREATE PUBLICATION "Q" FOR TABLE log WITH (publish = insert)""",
        """publication_names 'P, "Q"'""",
    )
    assert await scene.sent(
        "INSERT INTO keyless VALUES (1), (1); INSERT INTO t VALUES (1, 'glad', 't'), (2, NULL, NULL); DELETE FROM t WHERE id = 2",
        "INSERT INTO other VALUES (1)",
        "BEGIN; INSERT INTO t VALUES (7); ROLLBACK",
        "UPDATE t SET m = NULL; UPDATE keyless SET n = 2",
        "UPDATE t SET id = 3; INSERT INTO log VALUES (1)",
        "DELETE FROM log; TRUNCATE log",
    ) == [
        ["type public.mood", "relation t d *id m r", "insert t 1,glad,public.t", "relation keyless f *n", *["insert keyless 1"] * 2],
        ["update t 1,,public.t", *["update keyless 1 > 2"] * 2],
        ["delete t 1,,", "insert t 3,,public.t", "relation log d n", "insert log 1"],
    ]
    assert await scene.sent(
        "INSERT INTO part VALUES (1, 1, 'x'), (2, 20, 'x')", "UPDATE part SET code = code + 10", "UPDATE part SET code = 2 WHERE id = 2"
    ) == [["relation part i id *code", "insert part 2,20"], ["insert part 1,11", "update part ,20 > 2,30"], ["delete part ,30"]]


@on_a_node
async def test_schema_changes_lose_no_row(scene: Scene) -> None:
    await scene.follow("CREATE TABLE t (id SERIAL PRIMARY KEY, n INT); CREATE PUBLICATION p FOR ALL TABLES")
    assert await scene.sent(
        "INSERT INTO t (n) VALUES (1), (2)",
        "ALTER TABLE t ADD m INT; UPDATE t SET m = 5 WHERE id = 1",
        "CREATE INDEX ON t (n)",
        "BEGIN; ALTER TABLE t ALTER id TYPE BIGINT, ALTER m TYPE TEXT; COMMIT",
        "BEGIN; UPDATE t SET n = 3 WHERE id = 2; ALTER TABLE t ALTER n TYPE TEXT; COMMIT",
        "BEGIN; ALTER TABLE t ADD k SERIAL; COMMIT",
        "TRUNCATE t RESTART IDENTITY; INSERT INTO t (n) VALUES ('a')",
        "CREATE TABLE u AS SELECT 1 AS one",
        "ALTER TABLE u ADD PRIMARY KEY (one)",
        "ALTER TABLE u RENAME TO v; INSERT INTO v VALUES (2)",
        "DROP TABLE v",
    ) == [
        ["relation t d *id n", "insert t 1,1", "insert t 2,2"],
        ["relation t d *id n m", "update t 1,1,5"],
        ["relation t d *id n m", "update t 2,3,"],
        ["relation t d *id n m k", "truncate t restart", "insert t 1,a,,1"],
        ["relation u d one", "insert u 1"],
        ["relation v d *one", "insert v 2"],
    ]


@on_a_node
async def test_a_rewrite_sends_only_the_writes_beside_it(scene: Scene) -> None:
    await scene.follow("CREATE TABLE t (id INT PRIMARY KEY, n INT NOT NULL UNIQUE); CREATE PUBLICATION p FOR TABLE t")
    await scene.sent("INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)")
    cents = "ALTER TABLE t ALTER n TYPE INT USING n * 10"
    assert await scene.sent(cents, f"BEGIN; {cents}; ALTER TABLE t ADD r FLOAT8 DEFAULT random(); ALTER TABLE t DROP r; COMMIT") == []
    assert await scene.sent(
        f"""UPDATE t SET n = 4 WHERE id = 1; {cents}; DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (4, 5);
        {cents}; ALTER TABLE t ADD m INT; UPDATE t SET n = n + 1 WHERE id = 4; ALTER TABLE t DROP m""",
        f"DO $$ BEGIN {cents}; DELETE FROM t WHERE id = 3; END $$",
        f"BEGIN; SAVEPOINT s; DELETE FROM t; {cents}; ROLLBACK TO s; UPDATE t SET n = 6 WHERE id = 1; COMMIT",
        f"{cents}; TRUNCATE t; INSERT INTO t VALUES (1, 1), (2, 2); {cents}",
    ) == [
        ["update t 1,4", "delete t 2,", "insert t 4,5", "update t 4,51"],
        ["delete t 3,"],
        ["update t 1,6"],
        ["truncate t", "insert t 1,1", "insert t 2,2"],
    ]
    scene.consumer.tables["t"] = [{"id": "1", "n": "10"}, {"id": "2", "n": "20"}]
    assert await scene.sent(
        "DELETE FROM t WHERE id = 1; ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (n); UPDATE t SET id = 7"
    ) == [["delete t 1,", "relation t d id *n", "update t 7,20"]]
    scene.patch.setattr(bulk_limits, "ROWS_ONE_BY_ONE_MAX", 50)
    scene.patch.setattr(bulk_limits, "BLOCK_ROWS_MIN", 50)
    await scene.sent("INSERT INTO t SELECT 0, generate_series(101, 300)")
    sent = await scene.sent("DELETE FROM t WHERE n > 200; ALTER TABLE t ALTER id TYPE INT USING id + 1; UPDATE t SET id = 0 WHERE n > 130")
    assert [len(changes) for changes in sent] == [100 + 70]


@on_a_node
async def test_a_rewrite_does_not_commit_past_a_new_publication(scene: Scene) -> None:
    await scene.sql.rows("CREATE TABLE t (id INT PRIMARY KEY)")
    await scene.sql.rows("BEGIN; ALTER TABLE t ALTER id TYPE TEXT; INSERT INTO t VALUES ('a')")
    await (await connect(scene.hosts.network, scene.host.address)).rows("CREATE PUBLICATION p FOR ALL TABLES")
    with refused("40001"):
        await scene.sql.rows("COMMIT")


@on_a_node
async def test_writes_are_sent_as_their_table_was_published_then(scene: Scene) -> None:
    await scene.follow(CUT_SCHEMA)
    for text, expected in CUT_TRANSACTIONS.items():
        assert [each for changes in await scene.sent(text) for each in changes if not each.startswith("relation")] == expected, text
    for change in ("ALTER TABLE t DETACH PARTITION one", "ALTER TABLE t RENAME TO u", "ALTER PUBLICATION p SET (publish = insert)"):
        with refused("0A000"):
            await scene.sql.rows(f"INSERT INTO one VALUES (1, 8); {change}; INSERT INTO one VALUES (1, 9)")


@on_a_node
async def test_a_write_is_not_sent_under_the_name_of_another_column(scene: Scene) -> None:
    await scene.follow("CREATE TABLE t (id INT PRIMARY KEY, n INT); CREATE PUBLICATION p FOR TABLE t")
    await scene.sent("INSERT INTO t VALUES (1, 1)")
    replace = "ALTER TABLE t ADD m INT; UPDATE t SET m = n * 10; ALTER TABLE t DROP n; ALTER TABLE t RENAME m TO n"
    assert await scene.sent(replace) == [["relation t d *id m", "update t 1,10"]]
    with refused("0A000"):
        await scene.sql.rows(f"{replace}; INSERT INTO t VALUES (2, 2)")
    assert await scene.sent(
        "INSERT INTO t VALUES (2, 2); ALTER TABLE t RENAME n TO k; ALTER TABLE t RENAME k TO n; INSERT INTO t VALUES (3, 3)"
    ) == [["relation t d *id n", "insert t 2,2", "insert t 3,3"]]


@on_a_node
async def test_a_column_that_a_job_fills_changes_no_row(scene: Scene) -> None:
    await scene.follow("CREATE TABLE t (id INT PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t")
    await scene.sent("INSERT INTO t SELECT generate_series(1, 3000)")
    assert await scene.sent("ALTER TABLE t ADD r FLOAT8 DEFAULT random()", "INSERT INTO t VALUES (0, 0.5)") == [
        ["relation t d *id r", "insert t 0,0.5"]
    ]


@on_a_node
async def test_a_small_table_that_is_filled_in_place_sends_nothing(scene: Scene) -> None:
    await scene.follow(
        """CREATE TABLE t (id INT PRIMARY KEY, n TEXT); CREATE TABLE keyless (n TEXT); ALTER TABLE keyless REPLICA IDENTITY FULL;
        CREATE PUBLICATION p FOR ALL TABLES"""
    )
    await scene.sent("INSERT INTO t VALUES (1, '1'); INSERT INTO keyless VALUES ('1'), (NULL)")
    changes = ("ALTER TABLE {} ALTER n TYPE INT USING n::INT", "ALTER TABLE {} ADD m INT GENERATED ALWAYS AS (n + 1) STORED")
    assert await scene.sent(changes[0].format("t"), *[change.format("keyless") for change in changes]) == []
    assert await scene.sent("ALTER TABLE keyless ADD k SERIAL", "ALTER TABLE t ADD k SERIAL") == []


@on_a_node
async def test_a_key_that_is_spelled_otherwise_has_its_old_text(scene: Scene) -> None:
    await scene.follow("CREATE TABLE t (id NUMERIC PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t")
    await scene.sent("INSERT INTO t VALUES (1.0)")
    assert await scene.sent("UPDATE t SET id = 1.00") == [["update t 1.0 > 1.00"]]


@on_a_node
async def test_partitions_are_sent_as_themselves_or_as_their_root(scene: Scene) -> None:
    await scene.follow(
        """CREATE TABLE t (id INT PRIMARY KEY, n INT) PARTITION BY RANGE (id); CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (10);
        CREATE TABLE high PARTITION OF t FOR VALUES FROM (10) TO (20) PARTITION BY LIST (id);
        CREATE TABLE rest (n INT, id INT PRIMARY KEY); ALTER TABLE high ATTACH PARTITION rest DEFAULT;
        CREATE PUBLICATION p FOR TABLE t; CREATE PUBLICATION q FOR TABLE high WITH (publish_via_partition_root)""",
        "publication_names 'p,q'",
    )
    assert await scene.sent("INSERT INTO t VALUES (1, 0), (11, 0)", "TRUNCATE t") == [
        ["relation low d *id n", "insert low 1,0", "relation high d *id n", "insert high 11,0"],
        ["truncate low high"],
    ]
    await scene.sql.rows("ALTER PUBLICATION p SET (publish_via_partition_root); ALTER PUBLICATION p SET TABLE t WHERE (id <> 12)")
    assert await scene.sent(
        "INSERT INTO t VALUES (1, 0), (11, 0), (12, 0)",
        "UPDATE t SET id = 13, n = 5 WHERE id = 1",
        "CREATE TABLE late PARTITION OF t DEFAULT; INSERT INTO t VALUES (30, 0)",
        "TRUNCATE high, low, late",
        "TRUNCATE t; INSERT INTO rest VALUES (7, 14)",
        "ALTER TABLE t DETACH PARTITION low; INSERT INTO low VALUES (2, 0); DROP TABLE late",
    ) == [
        ["relation t d *id n", "insert t 1,0", "insert t 11,0"],
        ["delete t 1,", "insert t 13,5"],
        ["insert t 30,0"],
        ["truncate t", "insert t 14,7"],
    ]


@on_a_node
async def test_a_publication_counts_from_its_commit(scene: Scene) -> None:
    await scene.follow("CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE keyless (n INT); CREATE PUBLICATION p")
    early = await connect(scene.hosts.network, scene.host.address)
    await scene.sql.rows("INSERT INTO keyless VALUES (1)")
    await early.rows("BEGIN; UPDATE keyless SET n = 2")
    scene.consumer.tables["keyless"] = [{"n": "1"}]
    added = "ALTER PUBLICATION p ADD TABLE t, keyless; INSERT INTO t VALUES (2)"
    assert await scene.sent("INSERT INTO t VALUES (1)", added) == [["relation t d *id", "insert t 2"]]
    await early.rows("COMMIT")
    assert await scene.sent("ALTER PUBLICATION p DROP TABLE t", "INSERT INTO t VALUES (3)") == [
        ["relation keyless f *n", "update keyless 1 > 2"]
    ]
    with refused("42704"):
        await scene.sent("DROP PUBLICATION p")


@on_a_node
async def test_unique_values_pass_between_rows(scene: Scene) -> None:
    await scene.follow(
        "CREATE TABLE t (id INT PRIMARY KEY, a INT UNIQUE, b INT); CREATE UNIQUE INDEX ON t ((b + 1)); CREATE PUBLICATION p FOR TABLE t",
        t=("id", "a", "b"),
    )
    await scene.sent("INSERT INTO t VALUES (1, 1, 1), (2, 2, 2), (3, 3, 3)")
    assert await scene.sent("UPDATE t SET a = a + 1", "UPDATE t SET b = 3 - b WHERE b < 3") == [
        ["update t 3,4,3", "update t 2,3,2", "update t 1,2,1"],
        ["delete t 1,,", "update t 2,3,1", "insert t 1,2,2"],
    ]
    chance = random.Random(1)
    for number in range(20):
        if number == 14:
            scene.patch.setattr(transactions, "ORDERED_BYTES_MAX", 700)
            scene.patch.setattr(sorted_changes, "RUN_BYTES", 1_000)
        rows = zip(*[chance.sample(range(1, 10), 7) for _ in range(3)])
        await scene.sent(f"DELETE FROM t; INSERT INTO t VALUES {', '.join(map(str, rows))}")
        await scene.check_copy("t")


@on_a_node
async def test_a_backlog_and_blocks_pass_through_files(scene: Scene) -> None:
    scene.patch.setattr(sorted_changes, "RUN_BYTES", 20_000)
    scene.patch.setattr(sorted_changes, "CHUNK_BYTES", 3_000)
    scene.patch.setattr(bulk_limits, "ROWS_ONE_BY_ONE_MAX", 50)
    scene.patch.setattr(bulk_limits, "BLOCK_ROWS_MIN", 50)
    await scene.follow("CREATE TABLE t (id INT PRIMARY KEY, n INT); CREATE PUBLICATION p FOR TABLE t")
    await scene.consumer.stop()
    await scene.sql.rows("INSERT INTO t SELECT generate_series(1, 300), 0")
    for number in range(1, 6):
        await scene.sql.rows(f"UPDATE t SET n = {number} WHERE id % {number} = 0")
        await trio.sleep(4)
    await scene.consumer.start(scene.sender, "s")
    assert [len(changes) for changes in await scene.sent("DELETE FROM t WHERE id > 200")] == [301, 300, 150, 100, 75, 60, 100]
    await scene.check_copy("t")


@on_a_node
async def test_a_round_costs_no_request_for_each_table(scene: Scene) -> None:
    tables = "".join([f"CREATE TABLE t{number} (id INT PRIMARY KEY, n INT UNIQUE);" for number in range(12)])
    await scene.follow(f"{tables} CREATE PUBLICATION p FOR TABLE {', '.join([f't{number}' for number in range(0, 12, 2)])}")
    keys: list[int] = []
    read = ChangeReads._read

    async def counting(*arguments):
        reply = await read(*arguments)
        keys.append(len(reply.keys))
        return reply

    await scene.sent()
    scene.patch.setattr(ChangeReads, "_read", counting)
    await scene.sql.rows("; ".join([f"INSERT INTO t{number} VALUES (1, 1)" for number in range(12)]))
    for _ in range(10):
        await scene.consumer.next()
    assert sum(keys) == 6
    assert len(keys) <= 2 * 10 + 1


@on_a_node
async def test_changes_of_a_subscription_have_an_origin(scene: Scene) -> None:
    await scene.follow("CREATE TABLE t (id INT PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t")
    await scene.sql.rows("CREATE PUBLICATION q FOR TABLE t WITH (origin = none)")
    await scene.sql.rows("SELECT pg_create_logical_replication_slot(name, 'pgoutput') FROM unnest('{asked,given}'::text[]) AS name")
    catalog = scene.host.parts.leases.newest
    rows, txn = rows_of(catalog.table(1, "t")), scene.host.parts.transactions.begin()
    txn.put(rows.key((1,)), rows.value((1,)))
    txn.put(ORIGINS.start + encode_id(7), msgspec.msgpack.encode(Origin(lsn=99)))
    await txn.commit()
    assert await scene.sent("INSERT INTO t VALUES (2)") == [["origin pg_16391 99", "relation t d *id", "insert t 1"], ["insert t 2"]]
    for slot, options in (("asked", "publication_names 'p', origin 'none'"), ("given", "publication_names 'q'")):
        await (consumer := Consumer()).start(await scene.replication(), slot, options)
        assert await consumer.until(await scene.sql.position()) == [["relation t d *id", "insert t 2"]]


@on_a_node
async def test_a_slot_has_one_consumer_and_remembers_its_position(scene: Scene) -> None:
    await scene.sql.rows("ALTER DATABASE defaultdb SET statement_timeout = '1s'")
    await scene.follow("CREATE TABLE t (id INT PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t")
    other = await scene.replication()
    for text in ("DROP_REPLICATION_SLOT s", "SELECT pg_replication_slot_advance('s', 'F/0')"):
        with refused("55006"):
            await other.rows(text)
    with refused("55006"):
        await Consumer().start(other, "s")
    await scene.sent("INSERT INTO t VALUES (1)", "SELECT pg_sleep(3)")
    assert await scene.sql.rows(
        "SELECT state, flush_lsn = confirmed_flush_lsn FROM pg_stat_replication, pg_replication_slots WHERE pid = active_pid"
    ) == ["streaming t"]
    # A consumer cannot confirm what it was not sent.
    await scene.consumer.confirm(2**63)
    await scene.consumer.stop()
    await scene.sql.rows("INSERT INTO t VALUES (2)")
    scene.consumer = Consumer()
    await scene.consumer.start(other, "s")
    assert await scene.sent() == [["relation t d *id", "insert t 2"]]
    await scene.sender.stream.send_all(query("SET statement_timeout = 0") + query("DROP_REPLICATION_SLOT s WAIT"))
    await scene.sql.rows("SELECT pg_sleep(1), pg_terminate_backend(active_pid) FROM pg_replication_slots")
    assert [(await scene.sender.ask())[-2] for _ in range(2)] == ["C SET", "C DROP_REPLICATION_SLOT"]


@pytest.mark.parametrize("victim", [0, 2])
def test_a_slot_fails_over_within_seconds_and_its_former_sender_stops(victim: int) -> None:
    async def body(hosts: Hosts) -> None:
        nodes, network = await three_nodes(hosts), hosts.network
        sql, former = await connect(network, nodes[1].address), Consumer()
        await sql.rows("CREATE TABLE t (id INT PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t")
        await sql.rows("SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
        await former.start(await connect(network, nodes[victim].address, replication="database"), "s")
        sender, consumer = await connect(network, nodes[1].address, replication="database"), Consumer()
        await trio.sleep(4)
        with refused("55006"):
            await consumer.start(sender, "s")

        async def has_begun() -> bool:
            with suppress(RefusedError):
                await consumer.start(sender, "s")
                return True
            return False

        for other in nodes[:victim] + nodes[victim + 1 :]:
            network.block(other.name, nodes[victim].name)
            network.block(nodes[victim].name, other.name)
        await until(has_begun, timeout_s=6)
        await sql.rows("INSERT INTO t VALUES (1)")
        network.heal()
        assert await consumer.until(await sql.position()) == [["relation t d *id", "insert t 1"]]
        with refused("55006"):
            await former.until(2**63)
        assert not former.tables

    simulate(body)


@on_a_node
async def test_a_snapshot_ends_where_the_stream_begins(scene: Scene) -> None:
    await scene.sql.rows("CREATE TABLE t (id INT PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t; INSERT INTO t VALUES (1)")
    sender, scene.consumer = await scene.replication(), Consumer()
    await sender.rows("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ")
    await sender.rows("CREATE_REPLICATION_SLOT own TEMPORARY LOGICAL pgoutput USE_SNAPSHOT")
    await scene.sql.rows("INSERT INTO t VALUES (2)")
    assert await sender.rows("TABLE t; COMMIT") == ["1"]
    await scene.consumer.start(sender, "own")
    assert await scene.sent() == [["relation t d *id", "insert t 2"]]
    await sender.stream.aclose()
    await trio.sleep(1)
    assert await scene.sql.rows("SELECT count(*) FROM pg_replication_slots") == ["0"]
    assert await scene.sql.rows("SELECT slot_name FROM pg_create_logical_replication_slot('own', 'pgoutput')") == ["own"]


@on_a_node
async def test_a_forgotten_slot_holds_versions_until_it_is_lost(scene: Scene) -> None:
    await scene.follow("CREATE TABLE t (id INT PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t", "publication_names 'p'")
    holds, state = scene.host.parts.version_holds, "SELECT active, wal_status FROM pg_replication_slots"
    await scene.sql.rows("SET CLUSTER SETTING version_age = '10s'")
    await scene.sql.rows("SET CLUSTER SETTING version_hold = '90s'")
    # The node ends the stream of a silent consumer.
    await trio.sleep(65)
    assert await scene.sql.rows(state) == ["f extended"]
    [position] = await scene.sql.rows("SELECT restart_lsn FROM pg_replication_slots")
    assert await holds.oldest_of_jobs() == lsn_number(position) - 1
    await trio.sleep(50)
    await scene.sql.rows("SET CLUSTER SETTING version_hold = '1h'")
    assert await scene.sql.rows(state) == ["f lost"]
    assert await holds.oldest_of_jobs() > lsn_number(position)
    samples = {sample.name: sample.value for metric in job_metrics(scene.host.parts) for sample in metric.samples}
    assert (samples["dsdb_replication_slot_lost"], samples["dsdb_replication_slot_active"]) == (1, 0)
    with refused("55000"):
        await Consumer().start(await scene.replication(), "s")


@on_a_node
async def test_wrong_commands_are_refused(scene: Scene) -> None:
    await scene.sql.rows("CREATE PUBLICATION p; CREATE ROLE plain LOGIN; CREATE ROLE sender LOGIN REPLICATION")
    await scene.sql.rows("CREATE DATABASE other")
    sender, start = await scene.replication(user="sender"), "START_REPLICATION SLOT s LOGICAL"
    assert (await sender.rows("IDENTIFY_SYSTEM;"))[0].endswith(" defaultdb")
    await sender.rows('CREATE_REPLICATION_SLOT "s" LOGICAL "pgoutput" ( SNAPSHOT \'export\', TWO_PHASE false)')
    for text, sqlstate in {
        "BASE_BACKUP": "0A000",
        "CREATE_REPLICATION_SLOT x PHYSICAL": "0A000",
        "CREATE_REPLICATION_SLOT s LOGICAL pgoutput": "42710",
        "CREATE_REPLICATION_SLOT x LOGICAL pgoutput (SNAPSHOT 'use')": "25P01",
        "CREATE_REPLICATION_SLOT x LOGICAL pgoutput (SNAPSHOT 'use'": "42601",
        "CREATE_REPLICATION_SLOT x LOGICAL pgoutput USE_SNAPSHOT EXPORT_SNAPSHOT": "42601",
        "DROP_REPLICATION_SLOT": "42601",
        "DROP_REPLICATION_SLOT x": "42704",
        "START_REPLICATION 0/0": "0A000",
        f"{start} 0/0 (publication_names 'p')": "0A000",
        f"{start} 0/0 (proto_version '1')": "22023",
        f"{start} 0/0 (proto_version '1', publication_names 'p,')": "42602",
        f"{start} 0/0 (proto_version '1', publication_names 'missing')": "42704",
        f"{start} 0/0 (proto_version '1', publication_names 'p', colour 'red')": "22023",
        f"{start} {lsn_text(2**63)} (proto_version '1', publication_names 'p')": "22023",
    }.items():
        with refused(sqlstate):
            await sender.rows(text)
    with refused("55000"):
        await Consumer().start(await scene.replication(database="other"), "s")
    with refused("42601"):
        await scene.sql.rows("IDENTIFY_SYSTEM")
    with pytest.raises(AssertionError, match="42501"):
        await scene.replication(user="plain")


@on_a_node
async def test_only_force_drops_the_database_of_an_active_slot(scene: Scene) -> None:
    for name in ("idle", "used"):
        await scene.sql.rows(f"CREATE DATABASE {name}")
        sender = await scene.replication(database=name)
        await sender.rows("CREATE PUBLICATION p FOR ALL TABLES")
        await sender.rows(f"CREATE_REPLICATION_SLOT {name} LOGICAL pgoutput (SNAPSHOT 'nothing')")
    await Consumer().start(sender, "used")
    await scene.sql.rows("DROP DATABASE idle")
    with refused("55006"):
        await scene.sql.rows("DROP DATABASE used")
    await scene.sql.rows("DROP DATABASE used WITH (FORCE)")
    assert await scene.sql.rows("SELECT slot_name FROM pg_replication_slots") == []
