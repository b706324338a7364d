"""An open transaction keeps old versions only where it can read them."""

import pytest
import trio

from dsdb.env import Address
from dsdb.node.activity import SILENT_READER_S
from dsdb.session.console import ConsoleAnswer, ConsoleRequest, ConsoleText
from dsdb.session.session import Session
from dsdb.session.web_client import WebClient
from dsdb.storage.keys import Span, table_prefix
from tests.node.hosts import Host, Hosts, simulate

NOISE = "(SELECT string_agg(md5(left(v, 9) || id || '.' || n), '') FROM generate_series(1, 100) AS numbers(n))"


async def run(host: Host, session: Session, text: str) -> list[list[str | None]]:
    answer = ConsoleAnswer(results=[])
    session.new_scope()
    await ConsoleText(host.parts.sessions, ConsoleRequest(sql=text), WebClient(user="root"))._run_in(session, answer)
    assert answer.error is None
    return answer.results[-1].rows


def sizes(host: Host) -> dict[Span, int]:
    return {each.descriptor.span: each.machine.applied.size_bytes for each in host.parts.store._replicas.values() if each.range_id != 1}


@pytest.mark.parametrize("exports", [False, pytest.param(True, marks=pytest.mark.long)])
def test_other_databases_are_collected_unless_they_may_import_its_snapshot(exports: bool) -> None:
    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        busy = await host.parts.sessions.open(user="root", database="defaultdb", settings={})
        for text in ("CREATE DATABASE other", "SET CLUSTER SETTING version_age = '10s'", "SET CLUSTER SETTING merge_after = '20s'"):
            await run(host, busy, text)
        reader, writer = [await host.parts.sessions.open(user="root", database="other", settings={}) for _ in range(2)]
        for session in (busy, writer):
            await run(host, session, "CREATE TABLE t (id INT PRIMARY KEY, v TEXT); INSERT INTO t SELECT generate_series(1, 20), 'old'")
        await run(host, reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT v FROM t WHERE id = 1")
        if exports:
            await run(host, reader, "SELECT pg_export_snapshot()")
        for session in (busy, writer) * 20:
            await run(host, session, f"UPDATE t SET v = {NOISE}")
        (written,) = sizes(host).values()

        await trio.sleep(120)
        assert await run(host, reader, "SELECT DISTINCT v FROM t") == [["old"]]
        assert [size > written / 10 for _, size in sorted(sizes(host).items())] == ([True] if exports else [False, True])
        await run(host, reader, "COMMIT")
        await trio.sleep(150)
        assert [size > written / 10 for size in sizes(host).values()] == [False]

    simulate(body)


@pytest.mark.parametrize("is_long_gone", [False, True])
def test_a_lost_node_prevents_merges_between_databases_only_for_a_while(is_long_gone: bool) -> None:
    async def body(hosts: Hosts) -> None:
        first = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        second = await hosts.start(Host("b", Address("10.0.0.2", 7432)), first)
        spans = [Span(table_prefix(number, 1), table_prefix(number + 1, 1)) for number in (1, 2)]
        assert await first.parts.version_holds.are_held_alike(*spans)
        hosts.kill(second)
        await trio.sleep(SILENT_READER_S + (5 if is_long_gone else -5))
        assert await first.parts.version_holds.are_held_alike(*spans) == is_long_gone

    simulate(body)
