"""Every background task of a node is supervised: if one fails, it is restarted, or the node stops if the task is vital."""

import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import trio

from dsdb import jobs
from dsdb.env import Address
from dsdb.env.tasks import BackgroundTasks, Work
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statistics.gathering import Gathering
from dsdb.storage.keys import decode_id, prefix_span, system_key

pytestmark = pytest.mark.plants_failures

VITAL = {"raft log", "raft steps", "raft ticks", "raft batches", "large raft commands", "place in the cluster"}
"""Tasks whose failure stops the node: four persist and apply the Raft logs, and one learns that the cluster removed the node."""
CONFIG = NodeConfig(store=None, listen=Address("127.0.0.1", 0))


async def execute(node: Node, text: str) -> list[tuple[object, ...]]:
    assert node.parts is not None
    (statement,) = node.parts.executor.prepare(text)
    result = await node.parts.executor.run(SessionState(), statement, [])
    if result.batches is not None:
        return [tuple(row.values()) async for batch in result.batches for row in batch.to_pylist()]
    return result.rows or []


class Killer:
    """Makes running background tasks fail."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._wanted: defaultdict[str, trio.Event] = defaultdict(trio.Event)
        for method in ("_run_forever", "_run_vital"):
            monkeypatch.setattr(BackgroundTasks, method, self._killable(getattr(BackgroundTasks, method)))

    def _killable(self, supervise: "Work") -> "Work":
        async def supervised(tasks: BackgroundTasks, name: str, run: Work) -> None:
            async def kill() -> None:
                await self._wanted[name].wait()
                del self._wanted[name]
                raise RuntimeError("planted")

            async def run_until_killed() -> None:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(kill)
                    await run()
                    nursery.cancel_scope.cancel()

            await supervise(tasks, name, run_until_killed)

        return supervised

    def kill(self, name: str) -> None:
        self._wanted[name].set()


def tasks_below(task: trio.lowlevel.Task) -> Iterator[trio.lowlevel.Task]:
    """Yield the tasks whose failure would end a task: its unsupervised descendants, and the supervised tasks themselves."""
    for nursery in task.child_nurseries:
        for child in nursery.child_tasks:
            yield child
            if not is_supervised(child):
                yield from tasks_below(child)


def is_supervised(task: trio.lowlevel.Task) -> bool:
    return task.coro.__qualname__.startswith("BackgroundTasks.")  # type: ignore[attr-defined]  # a coroutine


def test_every_task_of_a_node_is_supervised() -> None:
    async def main() -> None:
        node = Node(CONFIG)
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            await execute(node, "SELECT 1")
            (root,) = nursery.child_tasks
            loose = {task.name for task in tasks_below(root) if not is_supervised(task)}
            # This task only holds the nursery of the store's supervised tasks.
            assert loose == {"dsdb.node.node.Node._run_store"}
            nursery.cancel_scope.cancel()

    trio.run(main)


def test_a_node_runs_each_kind_of_job_as_a_task_of_its_own() -> None:
    # The source is searched, because nothing may import a runner that was forgotten.
    source = "".join(path.read_text() for path in Path(jobs.__file__).parent.rglob("*.py"))
    classes = re.findall(r"^class (\w+)\(JobRunner\b", source, re.MULTILINE)

    async def main() -> None:
        node = Node(CONFIG)
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            assert node.parts is not None
            assert sorted(type(runner).__name__ for runner in node.parts.job_runners) == sorted(classes)
            kinds = [f"{runner.kind}s" for runner in node.parts.job_runners]
            running = [report.name for report in node.parts.tasks.reports() if report.state == "running"]
            assert [name for name in running if name in kinds] == sorted(kinds)
            nursery.cancel_scope.cancel()

    trio.run(main)


def test_a_node_survives_the_failure_of_any_other_task(monkeypatch: pytest.MonkeyPatch) -> None:
    killer = Killer(monkeypatch)

    async def main() -> None:
        node = Node(CONFIG)
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            assert node.parts is not None
            tasks = node.parts.tasks
            await execute(node, "CREATE TABLE t (id INT PRIMARY KEY, v TEXT)")
            running = [report for report in tasks.reports() if report.state == "running"]
            assert {report.name for report in running if report.is_vital} == VITAL
            names = [report.name for report in running if not report.is_vital]
            assert len(names) > 25, names
            for name in names:
                killer.kill(name)
            with trio.fail_after(20):
                while any((report.failures, report.state) != (1, "running") for report in tasks.reports() if report.name in names):  # noqa: ASYNC110 (the supervisor has no event to wait for)
                    await trio.sleep(0.01)
            await execute(node, "INSERT INTO t VALUES (1, 'a'), (2, 'b')")
            await execute(node, "ALTER TABLE t SPLIT AT VALUES (2)")
            await execute(node, "UPDATE t SET v = v || id")
            await execute(node, "ANALYZE t")
            assert await execute(node, "SELECT id, v FROM t ORDER BY id") == [(1, "a1"), (2, "b2")]
            assert await execute(node, "SELECT sum(done) FROM system.jobs WHERE kind = 'task'") == [(len(names),)]
            await execute(node, "DROP TABLE t")
            assert {report.failures for report in tasks.reports() if report.name in names} == {1}
            nursery.cancel_scope.cancel()

    trio.run(main)


@pytest.mark.parametrize("name", sorted(VITAL))
def test_a_node_stops_when_a_vital_task_has_failed(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    killer = Killer(monkeypatch)

    async def main() -> None:
        node = Node(CONFIG)
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            killer.kill(name)
            with trio.fail_after(20):
                await node.ended.wait()

    with pytest.RaisesGroup(pytest.RaisesExc(RuntimeError, match="planted"), flatten_subgroups=True):
        trio.run(main)


def test_failed_statistics_of_one_table_do_not_block_others(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        node = Node(CONFIG)
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            assert node.parts is not None
            statistics, source = node.parts.statistics, node.parts.statistics.source
            survey = source._survey

            async def fail_for_poisoned(table: TableDescriptor, *args: Any, **options: Any) -> Gathering:
                if table.name == "a_poisoned":
                    raise OverflowError("date value out of range")
                return await survey(table, *args, **options)

            monkeypatch.setattr(source, "_survey", fail_for_poisoned)
            for name in ("a_poisoned", "b_sound"):
                await execute(node, f"CREATE TABLE {name} (id INT PRIMARY KEY)")
                await execute(node, f"INSERT INTO {name} VALUES (1), (2)")
            txn = node.parts.transactions.begin()
            for key, _ in await txn.scan(prefix_span(system_key("table"))):
                txn.put(system_key("statistics_wish", decode_id(key, len(system_key("table")))[0]), b"")
            await txn.commit()
            await statistics._renewal._step()
            await statistics._renewal._step()
            assert await execute(node, "SELECT DISTINCT table_name FROM system.table_statistics") == [("b_sound",)]
            (failed,) = [report for report in node.parts.tasks.reports() if report.failures]
            assert (failed.name, failed.state, failed.failures) == ("statistics of tables", "resting", 1)
            assert "table a_poisoned" in failed.why
            nursery.cancel_scope.cancel()

    trio.run(main)
