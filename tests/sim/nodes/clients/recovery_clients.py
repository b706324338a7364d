"""Clients of the simulated cluster whose commits over two ranges are recovered while their gateways still work on them (rules 15 to 19).

    write two new keys ─▶ stage and prewrite; one of the two is held ─▶ a reader meets the intents and decides ─▶ the gateway goes on

    late          the request is held before it arrives, so the reader misses a promised write, or the record
    unanswered    the request is served, and its answer is held and then lost, so the reader commits and the gateway asks again

No other client uses these keys.  On a busy key some read soon bumps a late write, which hides whether recovery has prevented it.

Invariants:
- An acknowledged transaction has written both keys, a failed one neither, and one with an unknown outcome both or neither.
- What a reader has seen stays.
"""

import random
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import msgspec
import trio

from dsdb.kv.intent_requests import PrewriteRequest, StageRequest
from dsdb.node.node import Node
from dsdb.ranges import Router
from dsdb.rpc import ReplyLost
from dsdb.sql.ports.transactions import PortError
from tests.checkers.history import Violation
from tests.sim.nodes.clients.sql_clients import OnSomeHost
from tests.sim.rare_events import Hooks

RECOVERED = "recovered"
"""Kind of client."""
HELD_S = 1.0
"""Longest time for which a request or its answer is held: less than the time limit of a call."""
LAID_S = 0.05
"""Time in which the request that is not held usually takes effect."""
VALUE = msgspec.msgpack.encode(())


@dataclass
class _Commit:
    """One transaction."""

    keys: list[bytes]
    held_key: bytes
    """The first request that writes this key is held."""
    is_late: bool
    """The request itself is held, not its answer."""
    outcome: str = "unknown"
    """unknown, acknowledged or failed."""
    is_seen: bool = False
    """A reader has seen one of its writes."""
    met: trio.Event = field(default_factory=trio.Event)
    """Set when the reader has ended."""


class RecoveryClients:
    """Runs the workload and checks it."""

    def __init__(
        self,
        chance: random.Random,
        events: Counter[str],
        on_some_host: OnSomeHost,
        start: Callable[[Callable[[], Awaitable[None]]], None],
        prefixes: list[bytes],
    ) -> None:
        """start: runs an action in the background; prefixes: of unused keys, one in each of some ranges."""
        self._chance = chance
        self._events = events
        self._on_some_host = on_some_host
        self._start = start
        self._prefixes = prefixes
        self._commits: list[_Commit] = []
        self._to_hold: dict[bytes, _Commit] = {}
        """Key → the transaction whose request for it is yet to be held."""

    async def act(self) -> str:
        """Run one transaction.  Return its name for the trace.  Raises the host's errors."""
        chance = self._chance
        keys = [prefix + len(self._commits).to_bytes(4) for prefix in chance.sample(self._prefixes, 2)]
        commit = _Commit(keys, chance.choice(keys), is_late=chance.random() < 0.5)
        self._commits.append(commit)
        self._to_hold[commit.held_key] = commit
        is_blind = chance.random() < 0.25

        async def write(node: Node) -> None:
            assert node.parts is not None
            txn = node.parts.transactions.begin()
            if not is_blind:
                await txn.get(sorted(keys))
            for key in keys:
                txn.put(key, VALUE)
            await txn.commit()

        try:
            await self._on_some_host(write, None, "a commit that is held")
        except PortError:
            commit.outcome = "failed"
        else:
            commit.outcome = "acknowledged"
        return f"held commit {commit.outcome}"

    def hold_requests(self, hooks: Hooks) -> None:
        """Wrap the routers of all nodes, so that they hold the requests of these clients."""

        def begin(original: Any) -> Any:
            def wrapped(router: Router, entry: Any, request: Any, deadline_s: float) -> Any:
                # This first try cannot wait.  Without it the router uses `_ask`.
                return None if _first_key(request) in self._to_hold else original(router, entry, request, deadline_s)

            return wrapped

        def ask(original: Any) -> Any:
            async def wrapped(router: Router, replica: Any, request: Any, search: Any) -> Any:
                send = partial(original, router, replica, request, search)
                key = _first_key(request)
                if key not in self._to_hold:
                    return await send()
                return await self._hold(self._to_hold.pop(key), send, is_remote=replica.node_id != router.node_id)

            return wrapped

        hooks.wrap(Router, "begin_at", begin)
        hooks.wrap(Router, "_ask", ask)

    async def _hold(self, commit: _Commit, send: Callable[[], Awaitable[Any]], *, is_remote: bool) -> Any:
        """Hold a request or its answer until a reader has met the intents.  Raises ReplyLost, and what `send` raises."""
        reply = None if commit.is_late else await send()
        self._start(partial(self._meet, commit))
        with trio.move_on_after(HELD_S):
            await commit.met.wait()
        if commit.is_late:
            self._events["rare: request of a commit held"] += 1
            return await send()
        if is_remote:
            self._events["rare: answer to a commit held and lost"] += 1
            raise ReplyLost("the connection broke")
        return reply

    async def _meet(self, commit: _Commit) -> None:
        # A read of the key of a late request would bump it, whatever recovery does.
        keys = sorted(key for key in commit.keys if key != commit.held_key or not commit.is_late)
        writes_again = self._chance.random() < 0.7

        async def read(node: Node) -> None:
            assert node.parts is not None
            txn = node.parts.transactions.begin()
            seen = [key for key, value in zip(keys, await txn.get(keys)) if value is not None]
            commit.is_seen = bool(seen)
            if seen and writes_again:
                # The newer version fails the gateway's next refresh, so it tries to abort a transaction that has committed.
                txn.put(seen[0], VALUE)
                await txn.commit()

        await trio.sleep(LAID_S)
        await self._on_some_host(read, None, "a read of a commit that is held")
        commit.met.set()

    async def check(self, node: Node) -> None:
        """Check all transactions after all clients have stopped.  Raises Violation."""
        assert node.parts is not None
        keys = sorted(key for commit in self._commits for key in commit.keys)
        values = dict(zip(keys, await node.parts.transactions.begin().get(keys)))
        for commit in self._commits:
            written = sum(values[key] is not None for key in commit.keys)
            is_due = commit.outcome == "acknowledged" or commit.is_seen
            if written == 1 or (is_due and not written) or (commit.outcome == "failed" and written):
                raise Violation(f"a held commit is {commit.outcome}, and has written {written} of 2 keys: {commit}")


def _first_key(request: Any) -> bytes | None:
    """Return the key by which a request may be held."""
    return request.keys[0] if isinstance(request, PrewriteRequest | StageRequest) and request.keys else None
