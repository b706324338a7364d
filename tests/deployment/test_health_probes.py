"""/health/live fails only if the event loop of an open node hangs.  /health speaks for all processes of a machine."""

import os
import urllib.error
import urllib.request
from pathlib import Path

import pytest
import trio

import dsdb
from dsdb.cli.processes import NodeProcess
from dsdb.node.cluster.machine_reports import HealthReply, combined_health
from dsdb.node.http import liveness
from dsdb.node.http.liveness import HANGS_S, Liveness
from dsdb.storage.engine.log_replay import LONG_LOG_BYTES
from tests.deployment.loopback import PATIENCE_S, free_ports


class Hand:
    """A clock that the test moves."""

    time_s = 0.0

    def now(self) -> float:
        return self.time_s

    def wall_ms(self) -> int:
        return 0


@pytest.mark.parametrize("is_open", [False, True])
def test_only_a_long_silence_of_an_open_node_counts(is_open: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(liveness, "PROBE_WAIT_S", 0.0)

    async def main() -> None:
        # Probes from the loop's own thread find it standing still.
        clock = Hand()
        token = trio.lowlevel.current_trio_token()
        probe = Liveness(token, clock, lambda: is_open).problem
        assert probe() is None
        clock.time_s += HANGS_S
        assert probe() == ("the node's event loop has not answered for 10 seconds" if is_open else None)
        goes_on = trio.Event()
        token.run_sync_soon(goes_on.set)
        await goes_on.wait()
        clock.time_s += 10 * HANGS_S
        assert probe() is None

    trio.run(main)


@pytest.mark.long
def test_a_node_is_live_while_it_replays_a_long_log(tmp_path: Path) -> None:
    address = f"127.0.0.1:{free_ports(1)[0]}"
    node, engine = NodeProcess(tmp_path / "store", options=("--http", address), http=True), tmp_path / "store/db"

    def log_bytes() -> int:
        return sum(path.stat().st_size for path in engine.glob("*.log"))

    try:
        with dsdb.connect(f"dsdb://{node.start().address}", autocommit=True) as connection:
            connection.execute("CREATE TABLE t (b BYTEA)")
            count = 0
            while log_bytes() < LONG_LOG_BYTES * 1.5:
                count += connection.execute("INSERT INTO t VALUES (?)", [os.urandom(200_000)]).rowcount
        node.kill()
        # RocksDB reads this file first, and waits for the writer of a pipe with the GIL.
        current = engine / "CURRENT"
        content = current.read_bytes()
        current.unlink()
        os.mkfifo(current)
        node.launch()
        with current.open("wb") as pipe:
            with urllib.request.urlopen(f"http://{address}/health/live", timeout=PATIENCE_S) as page:
                assert page.status == 200
            with pytest.raises(urllib.error.HTTPError, match="503") as caught:
                urllib.request.urlopen(f"http://{address}/health/ready", timeout=PATIENCE_S)
            caught.value.close()
            current.with_suffix(".new").write_bytes(content)
            current.with_suffix(".new").rename(current)
            pipe.write(content)
        with dsdb.connect(f"dsdb://{node.wait_serving().address}") as connection:
            assert connection.execute("SELECT count(*) FROM t").fetchall() == [(count,)]
    finally:
        node.kill()


def process(node: int, reason: str | None = None, *, is_refusing: bool = False) -> HealthReply:
    body = {"status": "unavailable" if reason else "ok", "reason": reason, "node": node, "ranges": node, "loop_lag_p99_ms": 1.0}
    return HealthReply(reason is None, body, is_refusing)


@pytest.mark.parametrize(
    ("first", "second", "reason"),
    [
        (process(1), process(2), None),
        (process(1), process(2, "it hangs"), "process 2: it hangs"),
        (process(1, "it drains", is_refusing=True), process(2), None),
        (process(1, "it drains", is_refusing=True), process(2, "it hangs"), "process 2: it hangs"),
        (process(1, "drained", is_refusing=True), process(2, "gone", is_refusing=True), "process 1: drained; process 2: gone"),
    ],
)
def test_a_machine_is_ready_if_all_processes_are_that_get_connections(first: HealthReply, second: HealthReply, reason: str | None) -> None:
    is_ready, body = combined_health({1: first, 2: second})
    assert (is_ready, body["status"], body["reason"], body["ranges"]) == (reason is None, "unavailable" if reason else "ok", reason, 3)
    assert [each["reason"] for each in body["processes"]] == [first.body["reason"], second.body["reason"]]
