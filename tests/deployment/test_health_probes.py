"""/health/live fails only if the event loop of an open node hangs."""

import pytest
import trio

from dsdb.node.http import liveness
from dsdb.node.http.liveness import HANGS_S, Liveness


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
