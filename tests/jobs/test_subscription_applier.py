"""The applier and the statements of subscriptions, without a server: a list of messages stands for the source."""

import random
import struct
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress

import pytest
import trio
from msgspec.structs import replace

from dsdb.jobs.subscriptions import applier
from dsdb.jobs.subscriptions.applier import Applier
from dsdb.jobs.subscriptions.subscription_run import Lag
from dsdb.jobs.subscriptions.target import SubscriberSession, SupersededError
from dsdb.postgres_client import pgoutput
from dsdb.postgres_client.publishers import PostgresPublishers
from dsdb.sql.catalog.jobs.subscriptions import Progress, SubscribedTable, all_progress, put_row
from dsdb.sql.errors import ProtocolViolationError, SerializationError, SqlError
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.ports.publishers import SourceError
from dsdb.sql.session.state.session_state import SessionState
from tests.jobs.failing_calls import fail_calls
from tests.sql.conformance import LocalDatabase

INT4, INT8, TEXT = 23, 20, 25
COLUMNS = (("id", INT4), ("n", INT4), ("long", TEXT))
CREATE = "CREATE SUBSCRIPTION s CONNECTION 'dbname=d password=tiger' PUBLICATION p WITH (connect = false{})"


def message(kind: str, form: str, *fields: object, rest: bytes = b"") -> bytes:
    return struct.pack(f">cQQqc{form}", b"w", 0, 0, 0, kind.encode(), *fields) + rest


def relation(oid: int, identity: Sequence[int] = (0,), columns: Sequence[tuple[str, int]] = COLUMNS) -> bytes:
    parts = [bytes([at in identity]) + name.encode() + struct.pack(">xIi", type_, -1) for at, (name, type_) in enumerate(columns)]
    return message("R", "I", oid, rest=b"public\0t%d\0d" % oid + struct.pack(">H", len(columns)) + b"".join(parts))


def change(oid: int, old: Sequence[object] | None, new: Sequence[object] | None) -> bytes:
    def field(value: object) -> bytes:
        return b"n" if value is None else b"u" if value is ... else b"t" + struct.pack(">I", len(str(value))) + str(value).encode()

    rows = [mark + struct.pack(">H", len(row)) + b"".join(map(field, row)) for mark, row in ((b"O", old), (b"N", new)) if row]
    return message("I" if old is None else "D" if new is None else "U", "I", oid, rest=b"".join(rows))


def transaction(lsn: int, *messages: bytes) -> list[bytes]:
    return [message("B", "QqI", lsn, 0, 1), *messages, message("C", "BQQq", 0, lsn, lsn + 1, 0)]


def keepalive(lsn: int) -> bytes:
    return struct.pack(">cQq?", b"k", lsn, 0, False)


class Stream:
    """Gives messages in parts of random sizes, and then ends."""

    def __init__(self, messages: Sequence[bytes], rng: random.Random | None = None) -> None:
        self._messages, self._rng = list(messages), rng
        self.confirmed: list[int] = []

    async def read(self, wait_s: float = 0) -> list[bytes] | None:
        await trio.lowlevel.checkpoint()
        count = self._rng.randrange(1, 30) if self._rng else len(self._messages)
        part, self._messages = self._messages[:count], self._messages[count:]
        return part or None

    async def write(self, message: bytes) -> None:
        self.confirmed.append(struct.unpack(">cQQQq?", message)[2])


class Subscriber:
    """A database whose tables t1, t2 … are those of one subscription."""

    def __init__(self, database: LocalDatabase) -> None:
        self.database, self.session = database, SessionState()

    async def rows(self, text: str) -> list[tuple]:
        return (await self.database.run(self.session, text))[-1][1]

    async def progress(self) -> Progress:
        [found] = await all_progress(self.database.services.begin(), None)
        return found

    async def target(self) -> SubscriberSession:
        found = await self.progress()
        return SubscriberSession(found.subscription, found.origin, self.database.services, self.database.executor, lambda: None)

    async def apply(self, stream: Stream | Sequence[bytes], target: SubscriberSession | None = None) -> None:
        stream, tables = stream if isinstance(stream, Stream) else Stream(stream), (await self.progress()).tables
        async with (target or await self.target()).opened() as opened:
            with suppress(SourceError):
                await Applier(stream, opened, tables, lambda: 10**15).run()

    async def failure(self, messages: Sequence[bytes]) -> str:
        with pytest.raises(SqlError) as raised:
            await self.apply(messages)
        return f"{raised.value.message} {raised.value.detail} {raised.value.context} {raised.value.hint}"


@asynccontextmanager
async def subscriber(*tables: str, setup: str = "", options: str = "", copied_lsn: int = 0) -> AsyncIterator[Subscriber]:
    database = LocalDatabase()
    database.services.publishers = PostgresPublishers()
    try:
        await database.found()
        found = Subscriber(database)
        await found.rows(setup + "".join([f"CREATE TABLE t{at} ({each}); " for at, each in enumerate(tables, 1)]) + CREATE.format(options))
        row, catalog, txn = (await found.progress()).subscription, database.catalogs.newest, database.services.begin()
        for table in [each for each in catalog.tables(row.database_id) if each.partition_of is None]:
            subscribed = SubscribedTable(row.subscription_id, table.table_id, int(table.name[1:]), "public", table.name, needs_copy=False)
            put_row(txn, replace(subscribed, lsn=copied_lsn if table.name == "t1" else 0))
        await txn.commit()
        yield found
    finally:
        database.close()


KEYED = "id int PRIMARY KEY, n int, long text"
KINDS = ("id int PRIMARY KEY, n int UNIQUE, long text", "long text, n int, id int NOT NULL UNIQUE", "id int, n int, long text")


def history(rng: random.Random) -> tuple[dict[int, list[bytes]], dict[int, list[list[tuple]]]]:
    """Return random transactions by their positions, and the rows of the three KINDS after each.  The last one has equal rows."""
    tables, transactions, states = [list[tuple]() for _ in KINDS], {}, {0: [[], [], []]}
    for lsn in range(10, 400, 10):
        messages = []
        for _ in range(rng.choice([1, 2, 3, 25])):
            rows = tables[(oid := rng.randrange(1, 4)) - 1]
            if rng.random() < 0.01:
                rows.clear()
                messages.append(message("T", "IBI", 1, 0, oid))
                continue
            old = rows.pop(rng.randrange(len(rows))) if rng.random() < len(rows) / 6 else None
            free = [[value for value in range(8) if value not in [row[at] for row in rows]] if oid < 3 else [0, None] for at in (0, 1)]
            keeps_long = old is not None and rng.random() < 0.5
            new = None if old and rng.random() < 0.3 else (*map(rng.choice, free), old[2] if keeps_long else rng.choice("ab"))
            rows += [new] if new else []
            sent_old = old if old is None or oid == 3 else () if new and new[0] == old[0] else (old[0], None, None)
            messages.append(change(oid, sent_old, new and (*new[:2], ... if keeps_long else new[2])))
        transactions[lsn], states[lsn] = transaction(lsn, *messages), [sorted(rows, key=repr) for rows in tables]
    return transactions, states


_PARTITIONED = """
    CREATE TABLE t1 (id int PRIMARY KEY, n int, long text) PARTITION BY RANGE (id);
    CREATE TABLE low (long text, n int, id int NOT NULL); ALTER TABLE t1 ATTACH PARTITION low FOR VALUES FROM (0) TO (4);
    CREATE TABLE high PARTITION OF t1 DEFAULT;
    CREATE TABLE t2 (long text, n int, id int NOT NULL) PARTITION BY LIST (long);
    CREATE TABLE a PARTITION OF t2 (UNIQUE (id)) FOR VALUES IN ('a'); CREATE TABLE b PARTITION OF t2 DEFAULT;
    CREATE TABLE t3 (id int, n int, long text) PARTITION BY LIST (n);
    CREATE TABLE zero PARTITION OF t3 FOR VALUES IN (0); CREATE TABLE other PARTITION OF t3 DEFAULT;
"""


@pytest.mark.parametrize(("seed", "is_partitioned"), [(0, False), (1, False), (2, True), (3, True)])
def test_a_stream_that_breaks_anywhere_leaves_whole_transactions_once(
    seed: int, is_partitioned: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng = random.Random(seed)
    transactions, states = history(rng)
    monkeypatch.setattr(applier, "BATCH_BYTES", 7_000)
    for pause in ("PAUSE_S", "IDLE_PAUSE_S"):
        monkeypatch.setattr(applier, pause, 0 if seed % 2 else float("inf"))

    async def main() -> None:
        async with subscriber(setup=_PARTITIONED) if is_partitioned else subscriber(*KINDS) as here:
            lsn, described = 0, [relation(1), relation(2), relation(3, (0, 1, 2))]
            while lsn < max(transactions):
                # A source may repeat transactions, and the applier may be cancelled at any step.
                messages = [each for at, some in transactions.items() if at > lsn - 25 for each in (*some, keepalive(at + 5))]
                stream = Stream([*described, *messages[: rng.randrange(200)]], rng)
                with trio.CancelScope() as scope:
                    trio.lowlevel.add_instrument(canceller := _Canceller(scope, rng.randrange(150)))
                    await here.apply(stream)
                trio.lowlevel.remove_instrument(canceller)
                lsn = (await here.progress()).origin.lsn
                assert max(stream.confirmed, default=0) <= lsn
                found = [sorted(await here.rows(f"SELECT id, n, long FROM t{oid}"), key=repr) for oid in (1, 2, 3)]
                assert found == states[lsn // 10 * 10], lsn

    trio.run(main)


class _Canceller(trio.abc.Instrument):
    def __init__(self, scope: trio.CancelScope, steps: int) -> None:
        self._scope, self._steps = scope, steps

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        self._steps -= 1
        if not self._steps:
            self._scope.cancel()


def test_many_transactions_share_one_commit_and_one_write_of_a_row() -> None:
    async def main() -> None:
        async with subscriber(KEYED) as here:
            updates = [each for lsn in range(20, 5_000, 10) for each in transaction(lsn, change(1, (), (1, lsn, ...)))]
            await here.apply(stream := Stream([relation(1), *transaction(10, change(1, None, (1, 0, "a"))), *updates, keepalive(6_000)]))
            assert (await here.rows("TABLE t1"), stream.confirmed) == ([(1, 4_990, "a")], [6_000])

    trio.run(main)


@pytest.mark.parametrize(
    ("wrong", "parts"),
    [
        ([change(1, None, (9, 0, "a"))], ["(id)=(9) already exists", 'table "public.t1"']),
        ([change(1, None, (9, 0, "a")), change(1, (9, None, None), None)], ["(id)=(9) already exists"]),
        ([change(1, (), (8, 0, "a"))], ["source has updated", "(id)=(8)"]),
        ([change(1, (8, None, None), None)], ["source has deleted", "(id)=(8)"]),
        ([change(1, None, (8, "x", "a"))], ['column "n" of the row (id, n, long)=(8, x, a)']),
        ([change(1, None, (8, 0, ...))], ["left out a long value"]),
        ([relation(1, columns=(*COLUMNS, ("m", INT4))), change(1, None, (8, 0, "a", 0))], ['lacks column "m"', "=(8, 0, a, 0)"]),
        ([relation(1, columns=COLUMNS[:2]), change(1, None, (8, 0))], ['no longer sends column "long"']),
        ([relation(1, columns=(("id", INT8), *COLUMNS[1:])), change(1, None, (8, 0, "a"))], ['type of column "id"']),
    ],
)
def test_an_error_names_its_transaction_and_all_before_it_are_applied(wrong: list[bytes], parts: list[str]) -> None:
    async def main() -> None:
        async with subscriber(KEYED) as here:
            await here.rows("INSERT INTO t1 VALUES (9)")
            good = {id_: transaction(16 * id_, relation(1), change(1, None, (id_, 0, "a"))) for id_ in (1, 2, 3, 5)}
            messages = [*good[1], *good[2], *good[3], *transaction(0x40, change(1, None, (4, 0, "a")), *wrong), *good[5]]
            failure = await here.failure(messages)
            assert all(part in failure for part in [*parts, "SKIP (lsn = '0/40')"]), failure
            assert await here.rows("SELECT id FROM t1 ORDER BY 1") == [(1,), (2,), (3,), (9,)]
            await here.rows("ALTER SUBSCRIPTION s SKIP (lsn = '0/40')")
            await here.apply(messages)
            assert await here.rows("SELECT id FROM t1 ORDER BY 1") == [(1,), (2,), (3,), (5,), (9,)]
            assert await here.rows("SELECT subskiplsn::text FROM pg_subscription") == [("0/0",)]

    trio.run(main)


def test_a_run_commits_nothing_after_another_one_or_after_alter() -> None:
    async def main() -> None:
        async with subscriber(KINDS[2]) as here:
            messages, stale = [relation(1), *transaction(10, change(1, None, (1, 0, "a")))], await here.target()
            await here.apply(messages)
            with pytest.raises(SupersededError):
                await here.apply(messages, stale)
            stale = await here.target()
            await here.rows("ALTER SUBSCRIPTION s DISABLE")
            with pytest.raises(SupersededError):
                await here.apply([relation(1), *transaction(20, change(1, None, (2, 0, "a")))], stale)
            assert await here.rows("SELECT id FROM t1") == [(1,)]

    trio.run(main)


def test_changes_in_the_first_copy_and_from_elsewhere_are_left_out() -> None:
    async def main() -> None:
        async with subscriber(KEYED, KEYED, options=", origin = none", copied_lsn=20) as here:
            await here.rows("ALTER TABLE t1 ADD FOREIGN KEY (n) REFERENCES t2; INSERT INTO t1 VALUES (7); INSERT INTO t2 VALUES (7)")
            early = transaction(19, message("T", "IBII", 2, 1, 1, 2), *[change(oid, None, (1, 0, "a")) for oid in (1, 2)])
            looped = transaction(30, message("O", "Q", 5, rest=b"pg_1\0"), change(1, None, (3, 0, "a")))
            await here.apply([relation(1), relation(2), *early, *transaction(20, change(1, None, (2, 99, "a"))), *looped])
            assert (await here.rows("SELECT id FROM t1 ORDER BY 1"), await here.rows("SELECT id FROM t2")) == ([(2,), (7,)], [(1,)])
            assert (await here.progress()).origin.lsn == 31

    trio.run(main)


def test_values_that_both_servers_generate_are_computed_here() -> None:
    columns = (("twice", INT4), ("id", INT4), ("n", INT4))

    async def computed(_: pgoutput.Relation) -> set[str]:
        return {"twice"}

    async def apply(here: Subscriber, messages: Sequence[bytes]) -> None:
        async with (await here.target()).opened() as target:
            with suppress(SourceError):
                await Applier(Stream(messages), target, (await here.progress()).tables, lambda: 10**15, computed).run()

    async def main() -> None:
        async with subscriber(*["id int, n int, twice int GENERATED ALWAYS AS (2 * n) STORED"] * 2) as here:
            changes = [((1, None, (2, 1, 1)), (1, None, (4, 2, 2)), (1, (2, 1, 1), (6, 1, 3)), (1, (4, 2, 2), None))]
            changes += [((2, None, (2, 1, 1)), (2, (None, 1, None), (10, 7, 5)))]
            described = [relation(1, (0, 1, 2), columns), relation(2, (1,), columns)]
            await apply(here, [*described, *transaction(10, *[change(*each) for some in changes for each in some])])
            assert (await here.rows("TABLE t1"), await here.rows("TABLE t2")) == ([(1, 3, 6)], [(7, 5, 10)])
            # Without that value, the rest of the key might find another row.
            with pytest.raises(SqlError, match="is generated, but the source sends"):
                await apply(here, [relation(1, (0, 1), columns), *transaction(20, change(1, (8, 1, None), None))])

    trio.run(main)


def test_only_triggers_for_replicas_fire_and_they_see_each_change() -> None:
    async def main() -> None:
        async with subscriber(f"{KEYED}, own serial") as here:
            await here.rows("""
                CREATE TABLE seen (at serial, what text);
                CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS
                $$ BEGIN INSERT INTO seen (what) VALUES (concat_ws(' ', tg_name, tg_op, new.n, new.own)); RETURN NULL; END $$;
                CREATE TRIGGER a AFTER INSERT OR UPDATE OR DELETE ON t1 FOR EACH ROW EXECUTE FUNCTION f();
                CREATE TRIGGER b AFTER INSERT OR UPDATE OR DELETE ON t1 FOR EACH ROW EXECUTE FUNCTION f();
                CREATE TRIGGER c AFTER INSERT ON t1 EXECUTE FUNCTION f();
                ALTER TABLE t1 ENABLE REPLICA TRIGGER b, ENABLE ALWAYS TRIGGER c""")
            changes = [change(1, None, (1, 1, "a")), change(1, (), (1, 2, "a")), change(1, (1, None, None), None)]
            await here.apply([relation(1), *transaction(10, *changes)])
            assert await here.rows("SELECT what FROM seen ORDER BY at") == [("b INSERT 1 1",), ("b UPDATE 2 1",), ("b DELETE",)]

    trio.run(main)


_REFUSED = {
    CREATE.format(""): "42710",
    "ALTER SUBSCRIPTION s RENAME TO s": "42710",
    "ALTER SUBSCRIPTION s ADD PUBLICATION p WITH (refresh = false)": "42710",
    "ALTER SUBSCRIPTION s DROP PUBLICATION p WITH (refresh = false)": "42P17",
    "ALTER SUBSCRIPTION s CONNECTION 'password=tiger nonsense'": "42601",
    "ALTER SUBSCRIPTION s CONNECTION 'postgresql://u:x@tiger@h/d'": "42601",
    "ALTER SUBSCRIPTION s 'host=h password=tiger'": "42601",
    "ALTER SUBSCRIPTION s SET (enabled)": "42601",
    "ALTER SUBSCRIPTION s SET (binary)": "0A000",
    "ALTER SUBSCRIPTION s SET (streaming = on)": "0A000",
    "ALTER SUBSCRIPTION s SET (origin = other)": "22023",
    "ALTER SUBSCRIPTION s SET (slot_name = 'A b')": "42602",
    "ALTER SUBSCRIPTION s SKIP (lsn = 'x')": "22P02",
    "ALTER SUBSCRIPTION s OWNER TO ann": "42501",
    "ALTER SUBSCRIPTION other ENABLE": "42704",
    CREATE.format(", enabled"): "42601",
    "ALTER SUBSCRIPTION s ENABLE; ALTER SUBSCRIPTION s SET (slot_name = NONE)": "55000",
    "ALTER SUBSCRIPTION s DISABLE; ALTER SUBSCRIPTION s SET (slot_name = NONE); ALTER SUBSCRIPTION s ENABLE": "55000",
    "ALTER SUBSCRIPTION s OWNER TO boss; DROP ROLE boss": "2BP01",
    "BEGIN; DROP SUBSCRIPTION s": "25001",
    "SET ROLE ann; DROP SUBSCRIPTION s": "42501",
}


def test_statements_check_their_options_and_their_user() -> None:
    async def main() -> None:
        async with subscriber() as here:
            await here.rows("CREATE ROLE ann; CREATE ROLE boss SUPERUSER; CREATE DATABASE other")
            assert await here.rows("SELECT subconninfo, subenabled, subslotname FROM pg_subscription") == [("dbname=d", False, "s")]
            for text, sqlstate in _REFUSED.items():
                with pytest.raises(SqlError) as raised:
                    await here.rows(text)
                assert (raised.value.sqlstate, "tiger" in raised.value.message) == (sqlstate, False), text
                await here.rows("ROLLBACK")
            assert await here.rows("SELECT subname, subconninfo FROM pg_subscription") == [("s", None)]
            await here.database.run(SessionState(database="other"), CREATE.format(""))
            with pytest.raises(SqlError, match='used by subscription "s"'):
                await here.rows("RESET ROLE; DROP DATABASE other")
            await here.rows("ALTER SUBSCRIPTION s RENAME TO r; DROP SUBSCRIPTION r; DROP SUBSCRIPTION IF EXISTS r")
            assert await here.rows("SELECT name, database, state FROM system.subscriptions") == [("s", "other", "disabled")]

    trio.run(main)


def test_reassign_owned_gives_subscriptions_to_a_superuser() -> None:
    async def main() -> None:
        async with subscriber() as here:
            owner = "SELECT subowner::regrole::text FROM pg_subscription"
            await here.rows("CREATE ROLE ann; CREATE ROLE boss SUPERUSER; ALTER SUBSCRIPTION s OWNER TO boss; DROP OWNED BY boss")
            with pytest.raises(SqlError, match="some objects depend on it") as raised:
                await here.rows("DROP ROLE boss")
            assert raised.value.detail == "owner of subscription s"
            with pytest.raises(SqlError, match='permission denied to change owner of subscription "s"'):
                await here.rows("REASSIGN OWNED BY boss TO ann")
            await here.rows("BEGIN; REASSIGN OWNED BY boss TO root; DROP ROLE boss; ROLLBACK")
            assert await here.rows(owner) == [("boss",)]
            await here.rows("REASSIGN OWNED BY boss TO root; DROP ROLE boss")
            assert await here.rows(owner) == [("root",)]

    trio.run(main)


@pytest.mark.parametrize(
    "text",
    [
        "CREATE SUBSCRIPTION s CONNECTION 'host=h password=''a tiger''' PUBLICATION p",
        "alter subscription s connection /* new */ $x$postgresql://h/d?password=tiger$x$",
        "CREATE SUBSCRIPTON s CONNECTION 'host=h sslpassword = tiger'",
        "host=h user='a b' password='a tiger'",
    ],
)
def test_a_connection_string_is_hidden_wherever_its_text_was_cut(text: str) -> None:
    assert not any("tig" in without_passwords(text[:end]) for end in range(len(text) + 1))


def test_a_cut_message_is_refused() -> None:
    for whole in (relation(1), change(1, (1, None, "a"), (2, ..., "b")), keepalive(1), *transaction(1, message("T", "IBI", 1, 0, 1))):
        for end in range(len(whole)):
            with pytest.raises(ProtocolViolationError):
                pgoutput.decode(whole[:end])


def test_the_lag_does_not_depend_on_the_clock_of_the_source() -> None:
    lag = Lag(0)
    for lsn, now_us in ((10, 100), (10, 200), (30, 300)):
        lag.sample(lsn, now_us + 5_000, now_us)
    for lsn, committed_us, current_us in ((9, 0, 0), (10, 0, 200), (20, 5_250, 250), (30, 5_250, 300)):
        lag.reach(lsn, committed_us)
        assert lag.current_us == current_us


def test_messages_that_break_the_protocol_are_refused() -> None:
    async def main() -> None:
        async with subscriber(KEYED) as found:
            row = change(1, None, (1, 1, "a"))
            assert "out of order: Change" in await found.failure([relation(1), row])
            assert "without describing it" in await found.failure(transaction(10, row))
            assert "wrong number of columns" in await found.failure(transaction(10, relation(1), change(1, None, (1, 1))))
            assert await found.rows("TABLE t1") == []

    trio.run(main)


def test_a_failed_part_of_a_large_transaction_names_it(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with subscriber(KEYED) as found:
            row = change(1, None, (1, 1, "a"))
            assert "the source's transaction at 0/A" in await found.failure(transaction(10, relation(1), row, row))
            assert await found.rows("TABLE t1") == []

    monkeypatch.setattr(applier, "BATCH_BYTES", 1)
    trio.run(main)


def test_the_first_nan_of_a_column_arrives_at_the_next_attempt() -> None:
    async def main() -> None:
        async with subscriber("id int PRIMARY KEY, n numeric(9, 2)") as found:
            messages = transaction(10, relation(1, columns=(("id", INT4), ("n", 1700))), change(1, None, (1, "NaN")))
            for expected in ([], [("NaN",)]):
                await found.apply(messages)
                assert await found.rows("SELECT n::text FROM t1") == expected

    trio.run(main)


def test_a_conflict_is_tried_again_and_an_owner_must_stay_a_superuser(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with subscriber(KEYED) as found:
            fail_calls(monkeypatch, SubscriberSession, "commit", errors := [SerializationError("a conflict")])
            await found.apply(transaction(10, relation(1), change(1, None, (1, 1, "a"))))
            assert (errors, await found.rows("TABLE t1")) == ([], [(1, 1, "a")])
            await found.rows("CREATE ROLE ann SUPERUSER; ALTER SUBSCRIPTION s OWNER TO ann; ALTER ROLE ann NOSUPERUSER")
            assert "is no superuser" in await found.failure([])

    trio.run(main)
