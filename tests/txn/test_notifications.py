"""LISTEN and NOTIFY over PostgreSQL's protocol, in simulated time.  `tests.sim.nodes.clients.notify_clients` adds random faults."""

import pytest
import trio

from dsdb.sql.ports.transactions import CommitDisturbedError
from dsdb.sql.session.state import listeners
from dsdb.storage.timestamp import MIN_TIMESTAMP
from dsdb.txn import transaction
from dsdb.txn.notifications import delivery, removal, rows, sending
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.node.small_clusters import cluster
from tests.session.postgres_client import SYNC, Client, bind, execute, parse, query, shown


async def connect(hosts: Hosts, host: Host, database: str = "defaultdb") -> Client:
    client = Client(await hosts.network.host("client").connect(host.address))
    await client.open(user="root", database=database)
    return client


async def run(client: Client, *texts: str) -> list[str]:
    """Return the rows, errors and notifications that come with the answers to some queries."""
    return [answer for text in texts for answer in await client.ask(query(text)) if answer[0] in "ADE"]


async def heard(client: Client, seconds: float = 0.1) -> list[str]:
    """Return what an idle client receives within some time."""
    found = []
    with trio.move_on_after(seconds):
        while (message := await client.next()) is not None:
            found.append(shown(*message))
        found.append("closed")
    return found


def test_transactions_decide_what_is_heard() -> None:
    async def body(hosts: Hosts) -> None:
        first, second = await cluster(hosts, 2)
        ann, bob, other = await connect(hosts, first), await connect(hosts, second), await connect(hosts, second, "postgres")
        await run(ann, "CREATE TABLE t (id INT PRIMARY KEY)", "NOTIFY a, 'before'")
        await run(other, "LISTEN a")
        assert await run(bob, 'LISTEN A; LISTEN "B"; LISTEN a', "SELECT pg_listening_channels()") == ["D a", "D B"]

        await run(ann, "BEGIN", "NOTIFY a, '1'", "NOTIFY b", "SELECT pg_notify('B', NULL), pg_notify('a', '1')", "INSERT INTO t VALUES (1)")
        await run(ann, "SAVEPOINT s", "NOTIFY a, '2'", "NOTIFY a, '3'", "NOTIFY a, '1'", "ROLLBACK TO s", "NOTIFY a, '3'")
        assert not await heard(bob)
        await run(ann, "COMMIT")
        assert await heard(bob) == ["A a 1", "A B", "A a 3"]

        await run(ann, "BEGIN; NOTIFY a, 'rolled back'; ROLLBACK", "NOTIFY a, 'failed'; SELECT 1 / 0")
        assert await run(ann, "NOTIFY a, 'refused'; INSERT INTO t VALUES (1)") == ["E 23505 t_pkey"]
        await run(ann, "BEGIN READ ONLY; NOTIFY a, 'read only'; COMMIT", "BEGIN AS OF SYSTEM TIME '-1ms'; NOTIFY a, 'past'; COMMIT")
        await run(ann, "CREATE TABLE u (); NOTIFY a, 'schema'", "INSERT INTO t VALUES (2), (3) RETURNING pg_notify('a', id::text)")
        await ann.ask(parse("SELECT pg_notify($1, $2)"), bind("a", "bound"), execute(), SYNC)
        assert await heard(bob) == ["A a read only", "A a past", "A a schema", "A a 2", "A a 3", "A a bound"]

        # A transaction commits at its read timestamp if it can, which would put it before the other one.
        await run(ann, "BEGIN; SELECT * FROM t; INSERT INTO t VALUES (4); NOTIFY a, 'second'")
        await run(bob, "BEGIN")
        await run(await connect(hosts, second), "NOTIFY a, 'first'")
        await run(ann, "COMMIT")
        assert not await heard(bob) + await run(bob, "UNLISTEN a")
        assert await run(bob, "ROLLBACK") == ["A a first", "A a second"]

        assert await run(bob, "BEGIN; NOTIFY c; LISTEN c; SAVEPOINT s; LISTEN d; ROLLBACK TO s; NOTIFY d; UNLISTEN a", "COMMIT") == ["A c"]
        assert await run(bob, "LISTEN e; INSERT INTO t VALUES (1)") == ["E 23505 t_pkey"]
        assert await run(bob, "SELECT * FROM pg_listening_channels()") == ["D B", "D c"]
        assert not await run(bob, "DISCARD ALL", "NOTIFY c", "LISTEN c", "UNLISTEN *", "NOTIFY c", "SELECT pg_listening_channels()")
        assert not await heard(other, 3)

    simulate(body)


def test_notifying_causes_no_conflict() -> None:
    async def body(hosts: Hosts) -> None:
        (host,) = await cluster(hosts, 1)
        ann, bob, reader, listener = [await connect(hosts, host) for _ in range(4)]
        await run(listener, "LISTEN a", "CREATE TABLE t (id INT PRIMARY KEY, n INT)", "INSERT INTO t VALUES (1, 0), (2, 0)")
        await run(reader, "BEGIN; SELECT * FROM t; NOTIFY a, 'same'")
        await run(ann, "BEGIN; UPDATE t SET n = 1 WHERE id = 1; NOTIFY a, 'same'")
        await run(bob, "BEGIN; UPDATE t SET n = 1 WHERE id = 2; NOTIFY a, 'same'")
        assert not await run(bob, "COMMIT") + await run(ann, "COMMIT") + await run(reader, "COMMIT")
        assert await heard(listener) == ["A a same"] * 3

    simulate(body)


@pytest.mark.parametrize("mode", ["strict", "postgres"])
def test_what_runs_again_notifies_once(mode: str) -> None:
    async def body(hosts: Hosts) -> None:
        (host,) = await cluster(hosts, 1)
        ann, bob = await connect(hosts, host), await connect(hosts, host)
        await run(ann, f"SET isolation_mode = {mode}", "CREATE TABLE t (id INT PRIMARY KEY, n INT)", "INSERT INTO t VALUES (1, 0), (2, 0)")
        await run(ann, "BEGIN; LISTEN a; NOTIFY a, 'first'; SAVEPOINT s; NOTIFY a, 'undone'; ROLLBACK TO s")
        await run(ann, "SELECT pg_notify('a', 'rows: ' || count(n)) FROM t", "SAVEPOINT s; NOTIFY a, 'undone later'")
        await run(bob, "BEGIN; UPDATE t SET n = 1 WHERE id = 1")
        await ann.stream.send_all(query("UPDATE t SET n = n + 1 WHERE id = 1; ROLLBACK TO s; UPDATE t SET n = n + 1 WHERE id = 1"))
        await trio.sleep(0.1)
        await run(bob, "COMMIT")
        assert (await ann.ask())[-1] == "Z T"
        await run(bob, "UPDATE t SET n = 1 WHERE id = 2")
        assert await run(ann, "COMMIT") == ["A a first", "A a rows: 2"]
        assert not await heard(ann, 2)

    simulate(body)


def test_a_commit_that_misses_its_first_deadline_is_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transaction, "FIRST_TRY_MS", -1)

    async def body(hosts: Hosts) -> None:
        (host,) = await cluster(hosts, 1)
        ann = await connect(hosts, host)
        await run(ann, "LISTEN a", "CREATE TABLE t (id INT PRIMARY KEY, n INT)", "INSERT INTO t VALUES (1, 0)")
        for text in ("UPDATE t SET n = n + 1", "CREATE TABLE u ()", "SELECT FROM t WHERE false"):
            assert await run(ann, f"BEGIN; {text}; NOTIFY a; COMMIT") == ["A a"]
        assert await run(ann, "SELECT n FROM t") == ["D 1"]
        assert len(await host.parts.transactions.begin().scan(rows.rows_after(MIN_TIMESTAMP))) == 3

    simulate(body)


def test_a_late_commit_that_has_waited_for_a_lock_keeps_it(monkeypatch: pytest.MonkeyPatch) -> None:
    # Each missed deadline releases the locks, so two slow commits would pass a row between them forever.
    monkeypatch.setattr(transaction, "FIRST_TRY_MS", -1)
    commit, limits = sending.NotificationSender.commit, []

    async def body(hosts: Hosts) -> None:
        (host,) = await cluster(hosts, 1)
        ann, bob = await connect(hosts, host), await connect(hosts, host)

        async def after_bob_locks(sender, txn, notifications, deadline, limit_ms):
            limits.append(limit_ms)
            if len(limits) == 2:
                await run(bob, "BEGIN; SELECT FROM t WHERE id = 1 FOR UPDATE")
            return await commit(sender, txn, notifications, deadline, limit_ms)

        await run(ann, "LISTEN a", "CREATE TABLE t (id INT PRIMARY KEY, n INT)", "INSERT INTO t VALUES (1, 0)")
        await run(ann, "BEGIN; UPDATE t SET n = n + 1 WHERE id = 1; NOTIFY a")
        monkeypatch.setattr(sending.NotificationSender, "commit", after_bob_locks)
        await ann.stream.send_all(query("COMMIT"))
        assert not await heard(ann, 0.5)
        await run(bob, "ROLLBACK")
        assert "A a" in await heard(ann)
        assert limits == [-1, sending.COMMIT_MS, sending.COMMIT_MS]

    simulate(body)


def test_a_schema_change_that_commits_again_after_a_lease_move_is_heard(monkeypatch: pytest.MonkeyPatch) -> None:
    commit_writes = transaction.commit_writes

    async def disturbed(txn, deadline):
        if txn.channel_commands is None:
            return await commit_writes(txn, deadline)
        monkeypatch.setattr(transaction, "commit_writes", commit_writes)
        await trio.sleep(sending.FIRST_TRY_MS / 1000 + delivery.POLL_S + 0.2)
        raise CommitDisturbedError("the lease has moved")

    async def body(hosts: Hosts) -> None:
        (host,) = await cluster(hosts, 1)
        ann, listener = await connect(hosts, host), await connect(hosts, host)
        await run(listener, "LISTEN a")
        await run(ann, "BEGIN", "CREATE TABLE t ()", "NOTIFY a")
        monkeypatch.setattr(transaction, "commit_writes", disturbed)
        assert not await run(ann, "COMMIT")
        assert await heard(listener, 2) == ["A a"]

    simulate(body)


def test_a_commit_that_waits_for_a_lock_is_heard_after_it() -> None:
    async def body(hosts: Hosts) -> None:
        (host,) = await cluster(hosts, 1)
        ann, bob, listener = [await connect(hosts, host) for _ in range(3)]
        await run(listener, "LISTEN a", "CREATE TABLE t (id INT PRIMARY KEY)")
        await run(bob, "BEGIN; SELECT * FROM t WHERE id = 1 FOR UPDATE; NOTIFY a, 'holder'")
        await ann.stream.send_all(query("INSERT INTO t VALUES (1); NOTIFY a, 'waiter'"))
        assert not await heard(listener, sending.COMMIT_MS / 1000 + 2)
        await run(bob, "COMMIT")
        assert await ann.ask() == ["C INSERT 0 1", "C NOTIFY", "Z I"]
        assert await heard(listener) == ["A a holder", "A a waiter"]

    simulate(body)


def test_the_listener_that_fills_the_queue_is_disconnected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listeners, "QUEUE_BYTES_MAX", 10_000)
    monkeypatch.setattr(sending, "STORED_BYTES_MAX", 20_000)

    async def body(hosts: Hosts) -> None:
        (host,) = await cluster(hosts, 1)
        sender, prompt, stuck = [await connect(hosts, host) for _ in range(3)]
        await run(prompt, "LISTEN a")
        await run(stuck, "LISTEN a", "BEGIN")
        notify = "SELECT pg_notify('a', repeat('x', 4000))"
        for ending in ([], [], ["E 54000"], []):
            await run(sender, notify)
            assert (len(await heard(prompt)), await heard(stuck)) == (1, ending)
        assert host.parts.services.listeners.queued_bytes == 0
        assert await run(sender, "SELECT round(pg_notification_queue_usage()::numeric, 1)", notify) == ["D 0.8", "E 54000"]

        await trio.sleep(rows.KEPT_MS / 1000 + removal.INTERVAL_S + 3)
        assert not await host.parts.transactions.begin().scan(rows.rows_after(MIN_TIMESTAMP))
        assert await run(sender, "SELECT pg_notification_queue_usage()", "NOTIFY a") == ["D 0"]
        assert await heard(prompt) == ["A a"]

    simulate(body)


@pytest.mark.long
def test_a_listener_outlasts_the_notifier_but_not_a_long_partition(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(delivery, "PATIENCE_S", 12.0)

    async def body(hosts: Hosts) -> None:
        first, second, third = await cluster(hosts, 3)
        await until(lambda: has_replicas(first, {1, 2, 3}))
        sender, listener = await connect(hosts, second), await connect(hosts, third)
        await run(listener, "CREATE TABLE t (id INT PRIMARY KEY)", "LISTEN a")
        hosts.network.block(second.name, third.name)
        await run(sender, "INSERT INTO t VALUES (1); NOTIFY a, 'last words'")
        hosts.kill(second)
        assert await heard(listener, 8) == ["A a last words"]
        hosts.network.block(first.name, third.name)
        assert await heard(listener, 15) == ["E 08006", "closed"]

    simulate(body)


@pytest.mark.long
def test_removal_leaves_a_dead_gateways_commit_whole(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rows, "KEPT_MS", 100)
    monkeypatch.setattr(removal, "INTERVAL_S", 1.0)

    async def body(hosts: Hosts) -> None:
        first, second, _ = await cluster(hosts, 3)
        await until(lambda: has_replicas(first, {1, 2, 3}))
        sender = await connect(hosts, second)
        await run(sender, "CREATE TABLE t (id INT PRIMARY KEY)")
        monkeypatch.setattr(second.parts.cleaner, "clean_up_later", lambda _: None)
        assert not await run(sender, "INSERT INTO t VALUES (1); NOTIFY a")
        hosts.kill(second)
        await trio.sleep(sending.COMMIT_MS / 1000 + 5)
        assert await run(await connect(hosts, first), "SELECT * FROM t") == ["D 1"]
        assert not await first.parts.transactions.begin().scan(rows.rows_after(MIN_TIMESTAMP))

    simulate(body)


@pytest.mark.plants_failures
@pytest.mark.parametrize(("name", "value", "sqlstate"), [("QUEUE_BYTES_MAX", 1, "54000"), ("decode_row", None, "08006")])
def test_listeners_are_disconnected_if_a_read_cannot_be_delivered(
    monkeypatch: pytest.MonkeyPatch, name: str, value: object, sqlstate: str
) -> None:
    async def body(hosts: Hosts) -> None:
        [host] = await cluster(hosts, 1)
        ann, bob = await connect(hosts, host), await connect(hosts, host)
        await run(bob, "LISTEN a")
        monkeypatch.setattr(delivery, name, value)
        await run(ann, "NOTIFY a, 'lost'")
        assert await heard(bob, 2) == [f"E {sqlstate}", "closed"]

    simulate(body)
