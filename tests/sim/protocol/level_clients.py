"""Clients of the protocol simulator that choose an isolation level for each transaction (rules 36 to 38, and 47).

| clients | what they do | what must hold |
| --- | --- | --- |
| levels | read and append to the lists in several statements, with or without locks | `listappend`, by the level of each transaction |
| references | create, update and delete parents; insert and delete children | no snapshot has a child without its parent |

Beside `levels`, the clients of the bank also choose levels.  Each of their transactions is one statement.
"""

from collections.abc import Awaitable, Callable

import trio

from dsdb.sql.ports.transactions import Isolation, LockStrength, StatementRetryError
from dsdb.storage.keys import Span
from dsdb.txn import KvTransaction
from tests.checkers.history import Append, Level, Pending, ReadList, Violation
from tests.sim.protocol.protocol_clients import LIST_KEYS, LISTS, ROW, Act, Clients, decode_list, encode, index_of, key_of

LEVEL_KINDS = ("levels", "references")
LEVELS = (*Isolation, Isolation.READ_COMMITTED)
PARENTS, CHILDREN = 2, 2
"""The children of the first parent begin in its range, and those of the second in another."""
PAUSES_S = (0, 0, 0, 0.01, 0.1)


class LevelClients(Clients):
    """All clients of one run, including those above."""

    def _acts(self) -> dict[str, Callable[[int], Awaitable[None]]]:
        return super()._acts() | {"levels": self._change_lists, "references": self._change_references}

    async def _transact(self, kind: str, client: int, record: Pending, act: Act, pause_s: float, *, past_ms: int = 0) -> bool:
        if kind == "bank" and "levels" in self._kinds:
            act = self._at_some_level(act, record)
        return await super()._transact(kind, client, record, act, pause_s, past_ms=past_ms)

    def _at_some_level(self, act: Act, record: Pending) -> Act:
        level = self._chance.choice(LEVELS)
        record.level = Level(level.value)

        async def at_level(txn: KvTransaction) -> None:
            txn.set_isolation(level)
            await act(txn)

        return at_level

    # ---- Lists ----

    async def _change_lists(self, client: int) -> None:
        chance = self._chance
        changed = chance.sample(range(LISTS), chance.choice((1, 2, 3)))
        # Each statement reads one list, and may then append to another.
        statements = [(chance.randrange(LISTS), number if chance.random() < 0.7 else None, chance.random() < 0.4) for number in changed]
        pause_s, is_undone = chance.choice(PAUSES_S), chance.random() < 0.2 or self.is_undoing
        record = self.records["lists"].begin(client)

        async def act(txn: KvTransaction) -> None:
            for read, appended, is_locking in statements:
                await self._statement(txn, record, read, appended, is_locking=is_locking, pause_s=pause_s)
                if is_undone and appended is not None:
                    txn.begin_statement()
                    await self._undo(txn, [appended])
                await trio.sleep(pause_s)

        await self._transact("lists", client, record, self._at_some_level(act, record), 10 * pause_s)

    async def _statement(
        self, txn: KvTransaction, record: Pending, read: int, appended: int | None, *, is_locking: bool, pause_s: float
    ) -> None:
        """Run one statement, a second time if a row that it has read changes while it waits for a lock."""
        # An UPDATE by key reads nothing before its lock, and so needs no timestamp (rule 53).
        is_by_key = is_locking and appended is not None and read % 2 == 0
        for is_last in (False, True):
            txn.begin_statement()
            seen = () if is_by_key else decode_list((await txn.get([LIST_KEYS[read]]))[0])
            if appended is None:
                break
            await trio.sleep(pause_s)
            try:
                key = LIST_KEYS[appended]
                stored = (await txn.get_locked([key]))[0][1] if is_locking else (await txn.get([key]))[0]
                break
            except StatementRetryError:
                self._events["levels: statement run again"] += 1
                if is_last:
                    raise
        record.ops += [] if is_by_key else [ReadList(read, seen)]
        if appended is not None:
            if pause_s:
                # As a trigger would.  The rows that it reads are of a later moment, and decide nothing.
                with txn.nested_statement():
                    await trio.sleep(pause_s)
                    await txn.get([key])
            values = (*decode_list(stored), record.number)
            record.ops += [Append(appended, record.number), ReadList(appended, values)]
            txn.put(key, encode(values))
            if txn.is_full:
                await txn.flush()

    # ---- Parents and children ----

    async def _change_references(self, client: int) -> None:
        chance = self._chance
        number = chance.randrange(PARENTS)
        parent, prefix = key_of(6, number), index_of(2 * number) + bytes([5, number])
        child, children = prefix + bytes([chance.randrange(CHILDREN)]), Span(prefix, prefix + b"\xff")
        is_locking, reads_more, pause_s = chance.random() < 0.3, chance.random() < 0.3, chance.choice(PAUSES_S)

        async def reset(txn: KvTransaction) -> None:
            """Delete the children, and create or update the parent."""
            [stored], found = await txn.get([parent]), await txn.scan(children)
            if found and stored is None:
                raise Violation(f"parent {number} is gone, and has children")
            for key, _ in found:
                txn.delete(key)
            txn.put(parent, ROW)

        async def insert_child(txn: KvTransaction) -> None:
            if is_locking:
                with txn.checked():
                    is_there = (await txn.get_locked([parent], strength=LockStrength.KEY_SHARE))[0][1] is not None
            else:
                [is_there] = await txn.exist([parent])
            await trio.sleep(pause_s)
            if is_there:
                txn.begin_statement()
                txn.put(child, ROW)
                if reads_more:
                    await txn.get([LIST_KEYS[0]])
                self._events["references: child inserted"] += 1

        async def delete_parent(txn: KvTransaction) -> None:
            await (txn.get_locked([parent]) if is_locking else txn.get([parent]))
            with txn.checked():
                found = await txn.scan(children)
            await trio.sleep(pause_s)
            if not found:
                txn.delete(parent)
                self._events["references: parent deleted"] += 1

        async def act(txn: KvTransaction) -> None:
            await step(txn)
            if txn.is_full:
                await txn.flush()

        step, record = chance.choice((reset, insert_child, delete_parent)), self.records["references"].begin(client)
        await self._transact("references", client, record, self._at_some_level(act, record), pause_s)
