"""Sequences count 1, 2, 3 across nodes (rule 42): what users see of restarts, lease moves, CACHE and released versions."""

from itertools import product
from typing import Any

import msgspec
import pytest
import trio

from dsdb.env import Address
from dsdb.kv.ids import SYSTEM_RANGE
from dsdb.kv.requests import TransferLeaseRequest
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.sequence_rows import Position, sequence_value_key
from dsdb.sql.errors import UnknownOutcomeError
from dsdb.sql.ports.transactions import AmbiguousCommitError
from dsdb.sql.sequences.counting import Counting, SequenceLimitError
from dsdb.sql.sequences.issuer import AHEAD_MIN, SequenceRequest
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.timestamp import MIN_TIMESTAMP
from tests.node.hosts import Host, Hosts, copied, has_replicas, simulate, until
from tests.sim.nodes.clients.node_clients import all_rows

INSERT = "INSERT INTO t DEFAULT VALUES RETURNING id"
NEXT = "SELECT nextval('s')"


async def run(host: Host, texts: str, session: SessionState | None = None) -> Any:
    """Run statements, and return the first value of the last one, if it has any."""
    executor, rows = host.parts.executor, None
    for statement in executor.prepare(texts):
        rows = await all_rows(await executor.run(session or SessionState(), statement, []))
    return rows[0][0] if rows else None


async def each(hosts: list[Host], text: str) -> list[Any]:
    return [await run(host, text) for host in hosts]


async def three_nodes(hosts: Hosts) -> list[Host]:
    """Start a cluster with a table and a sequence.  The first node is the issuer."""
    one = await hosts.start(Host("h1", Address("10.0.0.1", 7432)))
    others = [await hosts.start(Host(f"h{number}", Address(f"10.0.0.{number}", 7432)), one) for number in (2, 3)]
    await until(lambda: has_replicas(one, {1, 2, 3}))
    await run(one, "CREATE TABLE t (id SERIAL PRIMARY KEY); CREATE SEQUENCE s")
    assert one.parts.store.holds_lease(SYSTEM_RANGE)
    return [one, *others]


def test_only_a_crash_leaves_a_gap() -> None:
    async def body(hosts: Hosts) -> None:
        one, two, three = nodes = await three_nodes(hosts)
        assert await each(nodes * 2, INSERT) == [1, 2, 3, 4, 5, 6]
        await trio.sleep(12)  # the leases of the catalogue expire
        assert await each([one, two], INSERT) == [7, 8]
        # A statement that runs again, here because its lease has ended early, keeps its value.
        assert two.parts.leases.newest is not None
        two.parts.leases.newest.lease_expiration = MIN_TIMESTAMP
        assert await run(two, INSERT) == 9
        await one.parts.store.serve(TransferLeaseRequest(SYSTEM_RANGE, two.parts.identity.store_id))
        await trio.sleep(1)
        assert await each(nodes, INSERT) == [10, 11, 12]
        assert two.node is not None
        assert two.parts.store.holds_lease(SYSTEM_RANGE)
        two.node.stop()
        await two.node.ended.wait()
        assert await each([one, three], INSERT) == [13, 14]
        hosts.network.cut(two.name)
        await hosts.start(Host(two.name, two.address, copied(two.engine)))
        issuer, other = (one, three) if one.parts.store.holds_lease(SYSTEM_RANGE) else (three, one)
        hosts.kill(issuer)
        assert 15 < await run(other, INSERT) <= 15 + AHEAD_MIN

    simulate(body)


def test_changes_act_at_once_on_all_nodes() -> None:
    async def body(hosts: Hosts) -> None:
        one, two, three = nodes = await three_nodes(hosts)
        assert await each(nodes, NEXT) + await each(nodes, INSERT) == [1, 2, 3, 1, 2, 3]
        assert await each(nodes, "SELECT last_value FROM s") == [3, 3, 3]
        await run(two, "SELECT setval('s', 100); TRUNCATE t RESTART IDENTITY")
        assert await each(nodes, NEXT) + await each(nodes, INSERT) == [101, 102, 103, 1, 2, 3]

        # An open transaction sees a restart, although it keeps its catalogue, and another one's ALTER was rolled back.
        reading, altering = SessionState(), SessionState()
        assert await run(three, f"BEGIN; SELECT * FROM t; {NEXT}", reading) == 104
        assert await run(two, f"BEGIN; ALTER SEQUENCE s NO CYCLE; {NEXT}", altering) == 105
        await run(two, "ROLLBACK; ALTER SEQUENCE s RESTART 200", altering)
        assert await run(three, NEXT, reading) == 200

        # Values that others take during an ALTER are not handed out again.
        await run(two, "BEGIN; ALTER SEQUENCE s INCREMENT 2", altering)
        assert await each(nodes, NEXT) == [201, 202, 203]
        await run(two, "COMMIT", altering)
        assert await each(nodes, NEXT) == [205, 207, 209]

        # A restart is the transaction's own until it commits.
        assert await run(two, f"BEGIN; ALTER SEQUENCE s RESTART 7; {NEXT}", altering) == 7
        assert await run(one, NEXT) == 211
        await run(two, "COMMIT", altering)
        assert await each(nodes, NEXT) == [9, 11, 13]

        await run(one, "ALTER SEQUENCE s INCREMENT -5 MAXVALUE 14 CYCLE")
        assert await each(nodes * 2, NEXT) == [8, 3, 14, 9, 4, 14]
        await run(one, "ALTER SEQUENCE s NO CYCLE")
        assert await each([two, three], NEXT) == [9, 4]
        with pytest.raises(SequenceLimitError, match="reached minimum value"):
            await run(two, NEXT)

    simulate(body)


def test_requests_share_rounds_and_survive_cancellations_and_lost_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        _, two, _ = await three_nodes(hosts)
        route, values = two.parts.sequences, []
        ask = route.ask
        requests: list[SequenceRequest] = []
        losses = 0

        async def counted(request: SequenceRequest) -> Position:
            nonlocal losses
            requests.append(request)
            position = await ask(request)
            if losses:
                losses -= 1
                raise AmbiguousCommitError("the answer was lost")
            return position

        async def take(timeout_s: float = 60) -> None:
            with trio.move_on_after(timeout_s):
                values.append(await run(two, NEXT))

        await take()
        monkeypatch.setattr(route, "ask", counted)
        async with trio.open_nursery() as nursery:
            for _ in range(20):
                nursery.start_soon(take)
        assert (sorted(values), len(requests)) == (list(range(1, 22)), 2)
        async with trio.open_nursery() as nursery:
            for number in range(20):
                nursery.start_soon(take, 60 if number % 2 else number / 5000)
        assert len(set(values)) == len(values) >= 31
        losses = 2
        with pytest.raises(UnknownOutcomeError):
            await run(two, "SELECT setval('s', 500)")
        assert await run(two, NEXT) == 502

    simulate(body)


def test_blocks_are_for_cache_and_for_clusters_with_released_nodes() -> None:
    async def body(hosts: Hosts) -> None:
        one, two, _ = nodes = await three_nodes(hosts)
        await run(one, "CREATE TABLE cached (id INT GENERATED ALWAYS AS IDENTITY (CACHE 256))")
        assert await each(nodes * 2, "INSERT INTO cached DEFAULT VALUES RETURNING id") == [1, 257, 513, 2, 258, 514]

        async def store_as_released(editor: CatalogEditor) -> int:
            old = editor.catalog.sequence(editor.catalog.databases()[0].database_id, "t_id_seq")
            assert old is not None
            editor.replace_sequence(old, msgspec.structs.replace(old, cache=256))
            return old.sequence_id

        key = sequence_value_key(await one.parts.leases.change(store_as_released, committed=lambda: None))
        released = two.parts.transactions.begin()
        released.put(key, b"769")
        await released.commit()
        assert await each(nodes, INSERT) == [769, 770, 771]
        assert await run(two, "SELECT cache_size FROM pg_sequences WHERE sequencename = 't_id_seq'") == 1

    simulate(body)


@pytest.mark.parametrize(("increment", "is_cyclic"), list(product((1, 3, -1, -4, 20), (False, True))))
def test_many_values_at_once_are_those_of_single_steps(increment: int, is_cyclic: bool) -> None:
    counting = Counting(1, 0, increment, 0, -3, 7, is_cyclic)
    for begin in map(Position._make, product(range(-3, 8), (False, True))):
        values: list[int] = []
        for count in range(1, 25):
            value = values[-1] + increment if values else begin.next_value(increment)
            if -3 <= value <= 7 or is_cyclic:
                values.append(value if -3 <= value <= 7 else -3 if increment > 0 else 7)
            assert counting.values(begin, count) == values
            assert counting.after(begin, count) == ((values[-1], True) if values else begin)
