"""`dsdb debug recover` after a cluster of three processes lost two disks."""

import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

import dsdb
from dsdb.cli.processes import NodeProcess, ProcessCluster
from dsdb.cli.recover import recover_command
from tests.cluster.cut_cluster import ask, wait_equal, wait_until


def _recover(node: NodeProcess, *options: str, answer: str = "") -> tuple[int, str]:
    done = CliRunner().invoke(recover_command, [f"dsdb://{node.address}", *options], input=answer)
    return done.exit_code, done.output


@pytest.mark.long
def test_a_cluster_recovers_after_the_loss_of_two_of_three_disks(tmp_path: Path) -> None:
    with ProcessCluster(tmp_path, nodes=3) as cluster:
        one, two, three = cluster.nodes
        url = f"dsdb://{one.address}"
        with dsdb.connect(url, autocommit=True) as connection:
            connection.execute("CREATE TABLE accounts (id INT PRIMARY KEY, amount INT)")
            connection.execute("INSERT INTO accounts SELECT i, 100 FROM generate_series(1, 500) AS s(i)")
        cluster.wait_replicated(3)
        wait_equal(lambda: _recover(one), (0, "Every range has a quorum: there is nothing to recover.\n"))
        for lost in (two, three):
            lost.kill()
            shutil.rmtree(lost.store)
        wait_until(lambda: _recover(one, answer="n\n")[0] == 1)
        # For some time after their death, the nodes still count as reachable.
        answers = []
        wait_until(lambda: answers.append(_recover(one, "--yes")) or "can reach it" not in answers[-1][1])
        code, said = answers[-1]
        assert (code, "are served again" in said, "accounts" in said) == (0, True, True), said
        assert ask(url, "SELECT count(*), sum(amount) FROM accounts") == [(500, 50_000)]
        assert ask(url, "INSERT INTO accounts VALUES (501, 1) RETURNING id") == [(501,)]
        wait_until(lambda: "goes on from node 1" in str(ask(url, "SELECT what FROM system.events WHERE kind = 'recover'")))
        for lost in (two, three):
            lost.start()
        cluster.wait_replicated(3)
