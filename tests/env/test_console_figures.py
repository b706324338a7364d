"""What the console computes in the browser: the points of its graphs, and the tree of waits."""

import json
import shutil
import subprocess
from importlib import resources
from typing import Any

import pytest

pytestmark = pytest.mark.skipif(shutil.which("node") is None, reason="needs Node.js")


def computed(file: str, body: str) -> Any:
    script = (resources.files("dsdb.node.http") / "pages" / file).read_text(encoding="utf-8")
    script += f"process.stdout.write(JSON.stringify((() => {{ {body} }})()));"
    return json.loads(subprocess.run(["node", "--input-type=module"], input=script.encode(), capture_output=True, check=True).stdout)


def test_samples_of_nodes_add_up_and_outlast_a_restart() -> None:
    # The clock of node 2 is 500 seconds behind.
    body = """
        const sample = (node_id, ended, seconds, rate, latencies = []) =>
          ({ node_id, ended, seconds, statements: rate * seconds, conflicts: 0, restarts: 0, processor_s: 0, memory_bytes: 5, latencies });
        const known = new Map();
        remember(known, [sample(1, 1000, 20, 1), sample(2, 495, 15, 10, [[1, 2, 150]]), sample(2, 500, 5, 30)], 1000);
        remember(known, [sample(1, 1025, 45, 1, [[2, 4, 450]]), sample(2, 525, 5, 100)], 1025);
        const axis = timeAxis(1025, 50);
        const points = together([...known.values()].map((own) => pointsOf(own, axis)), axis);
        const quartiles = points.map((point) => point && Math.round(quantile(point.latencies, 0.75)));
        return [points.map((point) => point && point.statements), points.map((point) => point && point.memory), quartiles,
          quantile([[60, null, 1]], 0.99), quantile([], 0.5)];
    """
    rates, memory, latencies, beyond, none = computed("series.js", body)
    assert rates == pytest.approx([None, 11, 21, 1, 1, 101])
    assert memory == [None, 10, 10, 5, 5, 10]
    assert (latencies[1], beyond, none) == (3, 60, None)


def test_each_waiter_is_listed_once_below_its_blocker() -> None:
    # 2 and 3 queue for a lock of 1, and 4 waits for 3.  6 and 7 are in a deadlock.  The node of 9 does not answer.
    blockers = {3: [1, 2], 1: [], 2: [1], 4: [3], 5: [], 6: [7], 7: [6], 8: [9]}
    sessions = json.dumps([{"pid": pid, "blockers": others} for pid, others in blockers.items()])
    found = computed("wait_tree.js", f"return waitTree({sessions}).map((row) => [row.pid, row.depth, row.behind]);")
    assert found == [[1, 0, 3], [2, 1, None], [3, 1, None], [4, 2, None], [9, 0, 1], [8, 1, None], [7, 0, None], [6, 1, None]]
