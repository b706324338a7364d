"""Clients of the protocol simulator that wait for each other's locks, and a check of every victim (rules 30 and 41).

The clients `lockers` lock lists one by one, in any order and mode, and append to some.  They also read *gates* under locks, which other
transactions write without one, and they give up waits and release locks at savepoints.

Invariants:
- A victim was the youngest of a cycle of waits that all existed at one moment.
- In a run with no fault but CALM, only a deadlock restarts a transaction that has locked all its rows.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

import trio

from dsdb.sql.ports.transactions import DeadlockError, LockStrength, RowLockedError, TransactionRetryError
from dsdb.store.concurrency.wait_graph import WaitGraph, WaitState
from dsdb.txn import KvTransaction
from dsdb.txn.locking.deadlocks import DeadlockDetector
from tests.checkers.history import Append, ReadList, Violation
from tests.sim.protocol.level_clients import LevelClients
from tests.sim.protocol.protocol_clients import LIST_KEYS, RANGES, ROW, decode_list, encode, key_of
from tests.sim.rare_events import Hooks

CALM = "calm"
"""Not a fault: the clients work for a while."""
LOCKED_LISTS = 4
GATES = [key_of(8, number) for number in range(RANGES)]
SIGNS = [key_of(9, number) for number in range(RANGES)]
"""Keys that are locked, and never written."""


class LockClients(LevelClients):
    """All clients of one run, including `lockers`."""

    is_calm = False
    """No lock gets lost."""

    def _acts(self) -> dict[str, Callable[[int], Awaitable[None]]]:
        return super()._acts() | {"lockers": self._lock_or_write}

    async def _lock_or_write(self, client: int) -> None:
        await (self._write_gates(client) if self._chance.random() < 0.2 else self._lock_lists(client))

    async def _write_gates(self, client: int) -> None:
        gates = self._chance.sample(GATES, self._chance.choice((1, 1, 2)))
        locked = self._chance.sample(LIST_KEYS[:LOCKED_LISTS], self._chance.choice((0, 0, 2)))

        async def act(txn: KvTransaction) -> None:
            for gate in gates:
                txn.put(gate, ROW)
            for key in locked:
                # Others wait for these intents, which have no locks, while it waits for them.
                await txn.flush()
                await txn.get_locked([key])

        await self._transact("lockers", client, self.records["lockers"].begin(client), act, 0.0)

    async def _lock_lists(self, client: int) -> None:
        chance = self._chance
        numbers = chance.sample(range(LOCKED_LISTS), chance.choice((1, 2, 2, 3)))
        steps = [(number, LockStrength(chance.randint(1, 3)), chance.random() < 0.6) for number in numbers]
        (gate, last_gate), pause_s = chance.sample(GATES, 2), chance.choice((0, 0.002, 0.02, 0.08))
        signs = [(sign, LockStrength(chance.randint(0, 3))) for sign in chance.sample(SIGNS, chance.choice((0, 2, 2)))]
        timeout_s = chance.choice((None, 0.003, 0.02))
        record = self.records["lists"].begin(client)

        async def act(txn: KvTransaction) -> None:
            await txn.get_locked([gate], strength=LockStrength.SHARE)
            await self._try_signs(txn, signs, timeout_s, pause_s)
            for number, strength, is_appended in steps:
                key = LIST_KEYS[number]
                found = decode_list((await txn.get_locked([key], strength=strength))[0][1])
                record.ops.append(ReadList(number, found))
                await trio.sleep(pause_s)
                if is_appended:
                    await txn.get_locked([key], strength=LockStrength.NO_KEY_UPDATE)
                    record.ops.append(Append(number, record.number))
                    txn.put(key, encode((*found, record.number)))
                    if txn.is_full:
                        await txn.flush()
            await txn.get_locked([last_gate], strength=LockStrength.SHARE)

        async def judged(txn: KvTransaction) -> None:
            try:
                await act(txn)
            except DeadlockError:
                raise
            except TransactionRetryError as error:
                if self.is_calm:
                    raise Violation(f"a transaction with all its locks restarts without a deadlock: {error}") from error
                raise

        await self._transact("lists", client, record, judged, 6 * pause_s)

    async def _try_signs(
        self, txn: KvTransaction, signs: list[tuple[bytes, LockStrength]], timeout_s: float | None, pause_s: float
    ) -> None:
        """Lock keys and release them again, so that waits end although nobody commits."""
        savepoint = txn.savepoint()
        with suppress(RowLockedError):
            for sign, strength in signs:
                await txn.get_locked([sign], strength=strength, timeout_s=timeout_s)
                await trio.sleep(pause_s)
        await trio.sleep(pause_s)
        txn.rollback_to(savepoint)
        txn.unlock_after(savepoint)

    def watch_victims(self, hooks: Hooks) -> None:
        """Compare each victim with the waits of all nodes, at the moments at which a search has looked at any."""
        rightful: set[tuple[WaitGraph, int]] = set()

        def look() -> None:
            graphs = [host.node.store.waits for host in self._hosts if host.node is not None]
            waits = [(graph, wait) for graph in graphs for wait in graph.states() if not wait.is_soft]
            rightful.update((graph, wait.number) for graph, wait in waits if _is_youngest_of_cycle(wait, [each for _, each in waits]))

        def answer(original: Any) -> Any:
            return lambda detector, request: (look(), original(detector, request))[1]

        def interrupt(original: Any) -> Any:
            def checked(graph: WaitGraph, victim: WaitState) -> None:
                look()
                before = graph.deadlocks
                original(graph, victim)
                self._events["locks: victim"] += graph.deadlocks - before
                self._events["locks: queue passed"] += victim.is_soft
                if graph.deadlocks > before and (graph, victim.number) not in rightful:
                    raise Violation(f"the victim {victim} was not the youngest of a deadlock")

            return checked

        hooks.wrap(DeadlockDetector, "_answer", answer)
        hooks.wrap(WaitGraph, "interrupt", interrupt)


def _is_youngest_of_cycle(wait: WaitState, waits: list[WaitState]) -> bool:
    older = [other for other in waits if (other.start_ts, other.waiter) < (wait.start_ts, wait.waiter)]
    reached = set(wait.blockers)
    for _ in older:
        reached.update(*[other.blockers for other in older if other.waiter in reached])
    return wait.waiter in reached
