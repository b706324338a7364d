"""What a doomed transaction saw: large transactions whose node is cut off until others have aborted them (rule 68).

    python -m tests.sim.features.doomed_sim --seed N [--minutes M]

In each round one transaction rewrites a table, and then probes it with all kinds of reads and constraints: as statements of a transaction
block, or in one DO, with or without handlers.  At some moment its node is cut off, and clients of other nodes change the same rows.  Those
change only a column that no probe reads, so the right answer of each probe is known.

Invariants:
- Each result, notice and error shows the transaction's own writes, or says that it must run again.  That holds however it ends.
- The table has all writes of a transaction that has committed, and none of one that has failed.
"""

import random
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

import trio

from dsdb.kv.intent_requests import TxnStatus
from dsdb.sql.errors import SqlError
from dsdb.txn import flushing
from dsdb.txn.state import TxnState
from tests.checkers.history import Violation
from tests.node.hosts import Host
from tests.sim.features import feature_search
from tests.sim.nodes import node_sim
from tests.sim.nodes.clients.bulk_clients import LEVELS, write_few_rows_as_blocks
from tests.sim.nodes.clients.node_clients import Model, all_rows
from tests.sim.nodes.clients.sql_clients import Session
from tests.sim.nodes.node_faults import Faults
from tests.sim.nodes.node_sim import Simulation

FAULTS = ("transfer", "storm", "delays", "resets")
ROUNDS = 6
ROWS = 24
CUT_OFF_S = (3.0, 8.0)
"""Around the silence after which others may abort a transaction."""
MUST_RUN_AGAIN = ("40001", "40003", "57P03")
TABLES = (
    "CREATE TABLE items (id INT PRIMARY KEY, code INT NOT NULL UNIQUE, round INT NOT NULL, touched INT NOT NULL DEFAULT 0)",
    "CREATE INDEX ON items (round)",
    "CREATE TABLE parts (id INT PRIMARY KEY, code INT REFERENCES items (code))",
    f"INSERT INTO items SELECT id, id, 0 FROM generate_series(0, {ROWS - 1}) AS id",
    f"ALTER TABLE items SPLIT AT VALUES ({ROWS // 3}), ({2 * ROWS // 3})",
)


class Step(NamedTuple):
    """A statement that returns one column of integers."""

    text: str
    expected: Sequence[int] | str
    """Its values in any order, or its SQLSTATE."""


class Script:
    """The steps of one transaction.  It gives each row the number of its round, and a new code.  For a while some rows are missing."""

    def __init__(self, chance: random.Random, number: int) -> None:
        self._chance, self._number, self._codes = chance, number, number * 100
        self._missing = sorted(chance.sample(range(ROWS), 3))
        self._present = [key for key in range(ROWS) if key not in self._missing]
        self.writes = self._rewrite()
        self.probes = [self._probe() for _ in range(chance.randint(1, 5))]
        self.probes += [self._insert(self._missing), Step("WITH gone AS (DELETE FROM parts RETURNING 1) SELECT 0", [0])]
        if chance.random() < 0.2:
            self.probes.insert(chance.randrange(len(self.probes) - 1), self._violation())

    def _rewrite(self) -> list[Step]:
        if self._chance.random() < 0.5:
            return [Step("DELETE FROM items RETURNING id", range(ROWS)), self._insert(self._present)]
        return [
            Step(f"UPDATE items SET round = {self._number}, code = {self._codes} + id RETURNING id", range(ROWS)),
            Step(f"DELETE FROM items WHERE id IN ({_listed(self._missing)}) RETURNING id", self._missing),
        ]

    def _insert(self, keys: Sequence[int]) -> Step:
        rows = f"SELECT id, {self._codes} + id, {self._number} FROM unnest(ARRAY[{_listed(keys)}]) AS id"
        return Step(f"INSERT INTO items {rows} RETURNING id", keys)

    def _probe(self) -> Step:
        chance, number, present = self._chance, self._number, self._present
        key, gone, locking = chance.choice(present), chance.choice(self._missing), chance.choice(("", "NOWAIT", "SKIP LOCKED"))
        codes = [self._codes + each for each in present]
        upsert = f"INSERT INTO items SELECT id, -1 - id, -1 FROM unnest(ARRAY[{_listed(present)}]) AS id ON CONFLICT (id) DO"
        return chance.choice(
            (
                Step(f"SELECT round FROM items WHERE id = {key}", [number]),
                Step(f"SELECT round FROM items WHERE id IN ({_listed(range(ROWS))})", [number] * len(present)),
                Step(f"SELECT round FROM items WHERE id = {gone}", []),
                Step("SELECT code FROM items", codes),
                Step("SELECT id FROM items ORDER BY id DESC LIMIT 5", present[-5:]),
                Step(f"SELECT id FROM items WHERE round = {number}", present),
                Step(f"SELECT id FROM items WHERE round + 0 <> {number}", []),
                Step("SELECT count(*) FROM items GROUP BY round", [len(present)]),
                Step(f"SELECT sum(1 / (round / {number})) FROM items", [len(present)]),
                Step(f"SELECT b.code FROM items a JOIN items b ON a.code - {self._codes} = b.id + 0", codes),
                Step(f"SELECT round FROM items WHERE id = {key} FOR UPDATE {locking}", [number]),
                Step(f"SELECT code FROM items FOR SHARE {locking}", codes),
                Step("UPDATE items SET touched = 0 RETURNING code", codes),
                Step(f"{upsert} UPDATE SET touched = 0 RETURNING code", codes),
                Step(
                    f"INSERT INTO parts SELECT id, id FROM unnest(ARRAY[{_listed(codes)}]) AS id "
                    "ON CONFLICT (id) DO UPDATE SET code = excluded.code RETURNING code",
                    codes,
                ),
            )
        )

    def _violation(self) -> Step:
        return self._chance.choice(
            (
                Step(f"INSERT INTO items VALUES ({ROWS}, {self._codes + self._chance.choice(self._present)}, 0) RETURNING id", "23505"),
                Step(f"INSERT INTO parts VALUES (0, {self._codes + self._missing[0]}) RETURNING id", "23503"),
            )
        )

    def as_do(self, has_handlers: bool, pause_s: float) -> str:
        """Return a DO that reports the values or the SQLSTATE of each step in a notice."""
        handler = "EXCEPTION WHEN OTHERS THEN RAISE NOTICE '{} %', SQLSTATE; RAISE;" if has_handlers else ""
        blocks = [
            f"BEGIN seen := ''; FOR value IN {step.text} LOOP seen := seen || ' ' || value; END LOOP; "
            f"RAISE NOTICE '{place} values%', seen; {handler.format(place)} END;"
            for place, step in enumerate(self.steps)
        ]
        blocks.insert(len(self.writes), f"PERFORM pg_sleep({pause_s});")
        return f"DO $$ DECLARE value INT; seen TEXT; BEGIN {' '.join(blocks)} END $$"

    @property
    def steps(self) -> list[Step]:
        """All steps, in their order."""
        return self.writes + self.probes


def _listed(numbers: Iterable[int]) -> str:
    return ", ".join(map(str, numbers))


def judge(step: Step, seen: Sequence[int] | str) -> None:
    """Raise Violation unless a step has given its right values or error, or a conflict."""
    is_right = seen in (step.expected, *MUST_RUN_AGAIN) if isinstance(seen, str) else sorted(seen) == sorted(step.expected)
    if not is_right:
        raise Violation(f"a transaction has missed its own writes: {step.text!r} gave {seen}, not {step.expected}")


class DoomedSimulation(Simulation):
    """One run."""

    async def run(self) -> Model:
        chance = self.chance
        if chance.random() < 0.5:
            write_few_rows_as_blocks(self.hooks, self.model.events, chance)
        flush_keys = chance.choice((1, 4, 16))
        self.hooks.wrap(TxnState, "is_full", lambda _: property(lambda txn: len(txn.buffer) >= flush_keys))
        self.hooks.wrap(flushing, "lost_error", self.counting)
        async with trio.open_nursery() as self.nursery:
            for _ in range(node_sim.HOSTS):
                await self.add_host()
            for text in TABLES:
                await self.patiently(0, text)
            await self.set_up()
            faults, rounds = Faults(self), [0]
            for number in range(1, ROUNDS + 1):
                has_committed = await self.run_round(number)
                rounds = await self.check_table([number] if has_committed else rounds if has_committed is False else [*rounds, number])
                await faults.run()
            self.nursery.cancel_scope.cancel()
        return self.model

    def counting(self, lost_error: Callable[[TxnStatus], Exception]) -> Callable[[TxnStatus], Exception]:
        def counted(status: TxnStatus) -> Exception:
            self.model.events["rare: a transaction learned that it had lost its intents"] += status is TxnStatus.ABORTED
            return lost_error(status)

        return counted

    async def run_round(self, number: int) -> bool | None:
        """Run one transaction.  Return whether it has committed; None if that is unknown."""
        chance = self.chance
        host, script = chance.choice(self.hosts), Script(chance, number)
        assert host.node is not None
        session = Session(host.node, statement_s=120)
        await session.run("SET lock_timeout = 0")
        await session.run(f"SET isolation_mode = '{chance.choice(('postgres', 'strict'))}'")
        await session.run(f"SET default_transaction_isolation = '{chance.choice(LEVELS)}'")
        await session.run(f"SET executor = '{chance.choice(('auto', 'rows', 'engine'))}'")
        await session.run(f"SET distribute = {('auto', 'always')[number % 2]}")
        async with trio.open_nursery() as nursery:
            try:
                await chance.choice((self.run_statements, self.run_do))(script, session, lambda: nursery.start_soon(self.cut_off, host))
            except SqlError as error:
                self.model.events[f"ended by {error.sqlstate}"] += 1
                return None if error.sqlstate == "40003" else False
            finally:
                await session.end()
        self.model.events["committed"] += 1
        return True

    async def run_statements(self, script: Script, session: Session, cut_off: Callable[[], None]) -> None:
        chance = self.chance
        cut_at = chance.randrange(len(script.writes) - 1, len(script.steps))
        await session.run("BEGIN")
        for place, step in enumerate(script.steps):
            if place == cut_at:
                cut_off()
                await trio.sleep(chance.choice((0, 0.1, CUT_OFF_S[1] + 1)))
            try:
                judge(step, [value for (value,) in await self.run_step(step, session)])
            except SqlError as error:
                judge(step, error.sqlstate)
                raise
        await session.run("COMMIT")

    async def run_step(self, step: Step, session: Session) -> list[tuple]:
        if not step.text.startswith("SELECT") or self.chance.random() < 0.7:
            return await session.run(step.text)
        await session.run(f"DECLARE probe CURSOR FOR {step.text}")
        rows = await session.run("FETCH 2 FROM probe") + await session.run("FETCH ALL FROM probe")
        await session.run("CLOSE probe")
        return rows

    async def run_do(self, script: Script, session: Session, cut_off: Callable[[], None]) -> None:
        chance = self.chance
        executor = session.executor
        (statement,) = executor.prepare(script.as_do(chance.random() < 0.5, chance.choice((0, 2, CUT_OFF_S[1] + 2))))
        if chance.random() < 0.3:
            await session.run("BEGIN")
        flushes = sum(self.flushes())

        async def cut_off_after_flush() -> None:
            while sum(self.flushes()) == flushes:  # noqa: ASYNC110 (no event to wait for)
                await trio.sleep(0.01)
            await trio.sleep(chance.choice((0, 0.2, 1.0)))
            cut_off()

        failure = None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cut_off_after_flush)
            try:
                result = await executor.run(session.state, statement, [])
                await all_rows(result)
                notices = result.notices
            except SqlError as error:
                failure, notices = error, error.notices
            nursery.cancel_scope.cancel()
        for notice in notices:
            place, word, *values = notice.message.split()
            judge(script.steps[int(place)], list(map(int, values)) if word == "values" else word)
        if failure is not None:
            done = sum(" values" in notice.message for notice in notices)
            judge(script.steps[done] if done < len(script.steps) else Step("COMMIT", []), failure.sqlstate)
            raise failure
        await session.run("COMMIT")

    def flushes(self) -> list[int]:
        """Return the numbers of flushes and blocks of each node."""
        counters = [host.node.parts.txn_counters for host in self.hosts if host.node is not None and host.node.parts is not None]
        return [each.flushes + each.blocks for each in counters]

    async def cut_off(self, host: Host) -> None:
        """Cut a host off for some seconds, while clients of the others change rows."""
        others = [other for other in self.hosts if other is not host]
        await trio.sleep(self.chance.choice((0, 0.005, 0.02)))
        for other in others:
            self.network.block(host.name, other.name)
            self.network.block(other.name, host.name)
        async with trio.open_nursery() as nursery:
            for other in others:
                nursery.start_soon(self.touch, other, trio.current_time() + CUT_OFF_S[1] + 1.5)
            await trio.sleep(self.chance.uniform(*CUT_OFF_S))
            self.heal()

    async def touch(self, host: Host, until: float) -> None:
        """Change some rows, and perhaps keep their locks until a time."""
        assert host.node is not None
        low, session = self.chance.randrange(ROWS // 2), Session(host.node, statement_s=120)
        try:
            await session.run("SET lock_timeout = '8s'")
            await session.run("BEGIN")
            await session.run(f"UPDATE items SET touched = touched + 1 WHERE id BETWEEN {low} AND {low + self.chance.choice((1, ROWS))}")
            await session.run("COMMIT")
            if self.chance.random() < 0.3:
                await session.run("BEGIN")
                await session.run("SELECT id FROM items FOR UPDATE SKIP LOCKED")
                await trio.sleep_until(until)
        except SqlError as error:
            self.model.events[f"other writer: {error.sqlstate}"] += 1
        finally:
            await session.end()

    async def check_table(self, rounds: list[int]) -> list[int]:
        """Check that all rows are those of one of some rounds, and return that one.  Raises Violation."""
        rows = sorted(await self.patiently(0, "UPDATE items SET touched = 0 RETURNING id, code, round"))
        if rows not in [[(key, number * 100 + key, number) for key in range(ROWS)] for number in rounds]:
            raise Violation(f"the table is not that of a round of {rounds}: {rows}")
        return [rows[0][2]]


def simulate(seed: int, events: Counter[str] | None = None, faults: tuple[str, ...] = FAULTS) -> Model:
    """Run one seed.  Raises Violation."""
    return node_sim.simulate(seed, 0.1, faults, clients=("count",), events=events, kind=DoomedSimulation)


if __name__ == "__main__":
    feature_search.main("doomed_sim", simulate)
