"""Scripts for ingest clients that produce situations which random clients hardly reach.  Mutants select them.

| act | what happens |
| --- | --- |
| overtake | an ingest lays blocks where a transaction has read, and commits after it, so only a refresh of the read can find the blocks |
| cross | another transaction writes the same rows between the timestamp of a change and its block, or commits during its lookup |
| withdraw | a block is rolled back, perhaps with all rows left out, and its transaction waits for late copies or commits before them |
| overwrite | a block changes rows that its transaction has just written singly, and may still buffer |
| reuse | rows are folded, removed and collected; blocks are laid as soon as the leaseholder has room, while other replicas have old rows |
"""

from contextlib import suppress
from functools import partial

import trio

from dsdb.sql.ports.transactions import Isolation
from dsdb.txn.transaction import KvTransaction
from tests.sim.protocol.change_faults import ECHO_S
from tests.sim.protocol.protocol_changes import ChangeClients, Statements
from tests.sim.protocol.protocol_clients import GARBAGE_S
from tests.sim.protocol.protocol_ingest import AREA_KEYS, AREAS, PATIENCE_S, GivenUp

OVERTAKEN_S = 1.0
"""How long an ingest waits for the other transaction to commit."""
FOLDED_S = 5.0
"""Time after which rows without new writes are folded."""
TRIES_MAX = 400
"""Attempts to lay all rows as blocks."""


class AimedIngests(ChangeClients):
    """Clients that only run some of these scripts, or of their usual acts."""

    def aim(self, acts: tuple[str, ...]) -> None:
        """Select the scripts to run."""
        self._acts |= {"overtake": self._overtake, "reuse": self._reuse, "cross": self._cross, "withdraw": self._withdraw}
        self._acts["overwrite"] = partial(self._change, scripts=[("singly", "put", "read")])
        self._choice = acts

    # ---- Overtake ----

    async def _overtake(self, client: int) -> None:
        self._newest += 1
        area = self._newest % AREAS
        laid, done = trio.Event(), trio.Event()
        elsewhere = self._chance.choice(AREA_KEYS[(area + AREAS // 2) % AREAS])
        record = self.records["ingests"].begin(client)

        async def act(txn: KvTransaction) -> None:
            await self._read_area(txn, record, area, "scan")
            node = self._at[record.number]
            if not laid.is_set():
                nursery.start_soon(self._lay_and_wait, next(self._helpers), self._some_rows(area), laid, done)
            with trio.move_on_after(OVERTAKEN_S):
                await laid.wait()
            await node.transactions.begin().get([elsewhere])  # so that it cannot commit where it has read
            self._put(txn, record, elsewhere, self._value(record))

        async with trio.open_nursery() as nursery:
            await self._transact("ingests", client, record, act, PATIENCE_S)
            done.set()

    async def _lay_and_wait(self, client: int, keys: list[bytes], laid: trio.Event, done: trio.Event) -> None:
        """Lay rows as blocks, and commit them after another transaction has committed."""
        record = self.records["ingests"].begin(client)

        async def act(txn: KvTransaction) -> None:
            await self._lay_all(txn, record, keys, self._value(record))
            laid.set()
            with trio.move_on_after(OVERTAKEN_S):
                await done.wait()

        await self._transact("ingests", client, record, act, PATIENCE_S)
        laid.set()

    # ---- Changes that meet others ----

    async def _cross(self, client: int) -> None:
        chance, keys = self._chance, self._rows_of_own(client)
        how = chance.choice(("put", "put", "insert", "update", "update"))
        record = self.records["ingests"].begin(client)

        async def act(txn: KvTransaction) -> None:
            statements, own = Statements(self, txn, record, client), keys[1:]
            txn.set_isolation(Isolation.READ_COMMITTED if how == "update" else Isolation.SERIALIZABLE)
            await txn.read_timestamp()
            found = await statements.read_for_writing(own) if how == "update" else dict.fromkeys(own) if how == "insert" else {}
            laid = ended = trio.Event()
            if how == "put":
                # An exclusive block leaves nothing in the timestamp cache, so only its versions can bump the change.
                laid.set()
                await self._lay_and_wait(next(self._helpers), keys, laid, ended)
            else:
                laid, ended = self._intrude(nursery, keys[:2] if how == "update" else keys, chance.choice((0.0, 0.02)), as_block=True)
            with trio.move_on_after(OVERTAKEN_S):
                await (laid if how == "update" else ended).wait()
            await statements.lay(statements.changes(own, found, may_guess=False))

        async with trio.open_nursery() as nursery:
            await self._transact("ingests", client, record, act, PATIENCE_S)

    async def _withdraw(self, client: int) -> None:
        chance, keys = self._chance, self._rows_of_own(client)[:2]
        is_held, rest_s = chance.random() < 0.5, chance.choice((0.0, ECHO_S))
        record = self.records["ingests"].begin(client)

        async def act(txn: KvTransaction) -> None:
            statements = Statements(self, txn, record, client)
            await statements.run("savepoint")
            if is_held:
                laid, _ = self._intrude(nursery, keys, 0.2, as_block=False)
                with trio.move_on_after(OVERTAKEN_S):
                    await laid.wait()
            await statements.lay(statements.changes(keys, {}, may_guess=False), may_flush=False)
            await statements.run("undo")
            await txn.flush()
            await trio.sleep(rest_s)

        async with trio.open_nursery() as nursery:
            await self._transact("ingests", client, record, act, PATIENCE_S)

    def _intrude(self, nursery: trio.Nursery, keys: list[bytes], rest_s: float, *, as_block: bool) -> tuple[trio.Event, trio.Event]:
        """Start a transaction that writes keys.  Return events for the moment when it has laid its intents, and for its end."""
        laid, ended, client = trio.Event(), trio.Event(), next(self._helpers)
        record = self.records["ingests"].begin(client)

        async def act(txn: KvTransaction) -> None:
            statements = Statements(self, txn, record, 0)
            changes = statements.changes(keys, {}, may_guess=False)
            await statements.lay(changes) if as_block else statements.write_singly(changes)
            await txn.flush()
            laid.set()
            await trio.sleep(rest_s)
            if not as_block:
                raise GivenUp

        async def run() -> None:
            await self._transact("ingests", client, record, act, PATIENCE_S)
            ended.set()

        # The nursery has ended if the client has given up.
        with suppress(RuntimeError):
            nursery.start_soon(run)
        return laid, ended

    # ---- Reuse ----

    async def _reuse(self, client: int) -> None:
        # Use an area of its own, so that no other client delays the removal of rows.
        keys = self._rows_of_own(client)
        await self._put_all(client, keys, is_removal=False)
        await trio.sleep(FOLDED_S)
        await self._put_all(client, keys, is_removal=True)
        await trio.sleep(GARBAGE_S + 1.0)
        for _ in range(TRIES_MAX):
            for host in self._hosts:
                if host.node is not None and not host.node.is_frozen:
                    host.node.nursery.start_soon(host.node.collect_garbage, keys[0], GARBAGE_S)
            if self._others.is_over or await self._has_room(client, keys):
                break

    def _rows_of_own(self, client: int) -> list[bytes]:
        letter = self._chance.choice(sorted({key[:-3] for key in AREA_KEYS[client]}))
        return [key for key in AREA_KEYS[client] if key.startswith(letter)]

    async def _put_all(self, client: int, keys: list[bytes], *, is_removal: bool) -> None:
        record = self.records["ingests"].begin(client)

        async def act(txn: KvTransaction) -> None:
            for key in keys:
                self._put(txn, record, key, None if is_removal else self._value(record))
                if txn.is_full:
                    await txn.flush()

        await self._transact("ingests", client, record, act, PATIENCE_S)

    async def _has_room(self, client: int, keys: list[bytes]) -> bool:
        """Try to lay rows as blocks.  Return whether all rows had room."""
        record = self.records["ingests"].begin(client)
        missed: list[bytes] = []

        async def act(txn: KvTransaction) -> None:
            missed[:] = await self._lay_all(txn, record, keys, self._value(record))
            if missed:
                raise GivenUp

        await self._transact("ingests", client, record, act, PATIENCE_S)
        return not missed
