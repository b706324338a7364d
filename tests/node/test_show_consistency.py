"""SHOW CONSISTENCY finds no problem in a healthy cluster that changes during the check."""

import pytest
import trio

from dsdb.node.cluster.range_checks import RangeChecks
from dsdb.sql.ports.cluster import ProblemInfo
from tests.node.hosts import Hosts, simulate, until
from tests.publishing.consumer import connect
from tests.publishing.scene import three_nodes

CHECK = "SHOW CONSISTENCY FROM TABLE t"


def test_an_inconclusive_check_is_repeated_once(monkeypatch: pytest.MonkeyPatch) -> None:
    check, disturbances, results = RangeChecks.range, [], list[list[ProblemInfo]]()

    async def disturbed(checks: RangeChecks, range_id: int) -> list[ProblemInfo]:
        if disturbances:
            await disturbances.pop(0)()
        results.append(await check(checks, range_id))
        return results[-1]

    async def body(hosts: Hosts) -> None:
        first, _, last = await three_nodes(hosts)
        checker, operator = [await connect(hosts.network, first.address) for _ in range(2)]
        for text in ("CREATE TABLE t (id INT PRIMARY KEY)", "ALTER TABLE t SPLIT AT VALUES (5)", "SET CLUSTER SETTING merge_after = '10s'"):
            await operator.rows(text)

        async def is_merged() -> bool:
            return len(await operator.rows("SHOW RANGES FROM TABLE t")) == 1

        async def merge() -> None:
            await operator.rows("ALTER TABLE t UNSPLIT AT VALUES (5)")
            await until(is_merged)

        async def kill() -> None:
            hosts.kill(last)
            await trio.sleep(3)

        async def restart() -> None:
            await hosts.start(last, first)
            await trio.sleep(3)

        for steps, problem in (([merge], "could not be checked"), ([kill, restart], "did not answer")):
            disturbances.extend(steps)
            assert await checker.rows(CHECK) == []
            assert problem in results[-2][0].problem
        await kill()
        [row] = await checker.rows(CHECK)
        assert row.endswith("3 its replica did not answer")

    monkeypatch.setattr(RangeChecks, "range", disturbed)
    simulate(body)
