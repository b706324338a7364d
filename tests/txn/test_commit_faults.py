"""Commits over several ranges during lost, late and repeated messages, dying gateways, new leases and splits.

Transactions read and append to lists.  `tests.checkers` checks that the history is strictly serializable.
"""

import random
from collections import Counter

import msgspec
import pytest
import trio

from dsdb.kv.errors import AmbiguousResult, KvError
from dsdb.kv.requests import Reply, Request
from dsdb.sql.ports.transactions import AmbiguousCommitError, PortError
from dsdb.storage.keys import prefix_span
from tests.checkers import listappend, timestamps
from tests.checkers.history import Append, ReadList, Recorder, refuse
from tests.sim.simulated_time import run_in_simulated_time
from tests.txn.gateways import Gateway, Link, Ranges

SEEDS = 45
CLIENTS = 4
TXNS = 8
KEYS = [b"\x10" + bytes([letter]) for letter in b"abcdefgh"]
SPLITS = [b"\x10c", b"\x10e"]
LATER_SPLITS = [b"\x10b", b"\x10d", b"\x10g"]


def decode(stored: bytes | None) -> tuple[int, ...]:
    return () if stored is None else msgspec.msgpack.decode(stored, type=tuple[int, ...])


class FaultyLink(Link):
    """Loses, delays and repeats requests and replies."""

    def __init__(self, ranges: Ranges, chance: random.Random, nursery: trio.Nursery) -> None:
        super().__init__(ranges)
        self._chance = chance
        self._nursery = nursery
        self._messages_left = chance.randint(1, 60) if chance.random() < 0.6 else 1 << 60
        """The gateway dies after so many messages."""

    @property
    def is_dead(self) -> bool:
        return self._messages_left <= 0

    async def serve(self, request: Request) -> Reply:
        self._messages_left -= 1
        if self.is_dead:
            await trio.sleep_forever()
        chance = self._chance
        await trio.sleep(chance.choice((0, 0.001, 0.001, 0.005)))
        fate = chance.random()
        if fate < 0.03:
            raise KvError(AmbiguousResult("lost on its way"))
        if fate < 0.13:
            self._nursery.start_soon(self._deliver_late, request, chance.choice((0.001, 0.02, 0.5, 3)))
        if fate < 0.08:
            raise KvError(AmbiguousResult("late"))
        if fate < 0.16:
            await trio.sleep(chance.choice((0.02, 0.2)))
        reply = await self.ranges.execute(request)
        if self.is_dead:
            await trio.sleep_forever()
        if chance.random() < 0.04:
            raise KvError(AmbiguousResult("the reply was lost"))
        await trio.sleep(chance.choice((0, 0.001, 0.005)))
        return reply

    async def _deliver_late(self, request: Request, seconds: float) -> None:
        await trio.sleep(seconds)
        try:
            await self.ranges.execute(request)
        except KvError:
            pass  # a late copy has no caller


class Run:
    """One run."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.recorder = Recorder()
        self.seen: Counter[str] = Counter()
        self.gateways: list[Gateway] = []
        self.running = CLIENTS

    async def run(self) -> None:
        async with trio.open_nursery() as self.nursery:
            self.ranges = Ranges(self.nursery, self.chance, prompt_share=0.3)
            await self.ranges.start(SPLITS)
            for process in range(CLIENTS):
                self.nursery.start_soon(self.client, process)
            await self.trouble()
            await trio.sleep(20)  # wait for late copies and for the deadlines of dead gateways
            await self.check()
            self.nursery.cancel_scope.cancel()

    async def gateway(self, *, is_calm: bool = False) -> Gateway:
        link = Link(self.ranges) if is_calm else FaultyLink(self.ranges, random.Random(self.chance.getrandbits(64)), self.nursery)
        gateway = Gateway(self.ranges, link, len(self.gateways) + 1)
        self.gateways.append(gateway)
        await self.nursery.start(gateway.cleaner.run)
        return gateway

    async def client(self, process: int) -> None:
        gateway = await self.gateway()
        for _ in range(TXNS):
            if gateway.link.is_dead:
                gateway = await self.gateway()
            done = trio.Event()
            self.nursery.start_soon(self.transact, gateway, process, done)
            with trio.move_on_after(25):
                await done.wait()
            await trio.sleep(self.chance.choice((0, 0, 0.01, 0.3)))
        self.running -= 1

    async def transact(self, gateway: Gateway, process: int, done: trio.Event) -> None:
        chance = self.chance
        keys = chance.sample(range(len(KEYS)), chance.choice((1, 2, 3, 4)))
        appended = keys[: chance.choice((0, 1, 2, 2, 3))]
        record = self.recorder.begin(process)
        txn = gateway.transactions.begin()
        lists: dict[int, tuple[int, ...]] = {}
        try:
            for key in keys:
                if chance.random() < 0.2:
                    lists[key] = decode(dict(await txn.scan(prefix_span(KEYS[key]))).get(KEYS[key]))
                else:
                    lists[key] = decode((await txn.get([KEYS[key]]))[0])
                record.ops.append(ReadList(key, lists[key]))
            await trio.sleep(chance.choice((0, 0, 0.01, 1.5)))
            for key in appended:
                record.ops.append(Append(key, record.number))
                txn.put(KEYS[key], msgspec.msgpack.encode((*lists[key], record.number)))
            ts = await txn.commit()
            if not gateway.link.is_dead:
                self.recorder.ok(record, ts)
                self.seen["commits"] += 1
        except AmbiguousCommitError:
            self.seen["unknown"] += 1
        except PortError as error:
            self.seen[type(error).__name__] += 1
            if not gateway.link.is_dead:
                self.recorder.fail(record, str(error))
        done.set()

    async def trouble(self) -> None:
        """Split ranges and restart the store until the clients have ended."""
        splits = list(LATER_SPLITS)
        while self.running:
            await trio.sleep(self.chance.choice((0.01, 0.05, 0.3)))
            if splits and self.chance.random() < 0.2:
                await self.ranges.split(splits.pop(self.chance.randrange(len(splits))))
            elif self.chance.random() < 0.08:
                await self.ranges.restart()

    async def check(self) -> None:
        gateway = await self.gateway(is_calm=True)
        txn = gateway.transactions.begin()
        last = {key: decode((await txn.get([stored]))[0]) for key, stored in enumerate(KEYS)}
        record = self.recorder.begin(CLIENTS)
        record.ops += [ReadList(key, values) for key, values in last.items()]
        self.recorder.ok(record, await txn.commit())
        history = self.recorder.history()
        assert {each.ts for each in history.txns if each.ts is not None} <= self.ranges.oracle.issued
        assert {version.ts for versions in self.ranges.versions().values() for version in versions} <= self.ranges.oracle.issued
        refuse([*listappend.check(history, process=False), *timestamps.check(history)], history)
        await gateway.janitor().clean_up(age_s=0)
        await gateway.cleaner.drain(5)
        assert not self.ranges.records()
        assert self.ranges.intents() == {}
        for one in self.gateways:
            for name, _, count in one.counters.entries():
                self.seen[name] += count
        for name, _, count in self.ranges.resolver._counters.entries():
            self.seen[name] += count


def run(seed: int) -> Counter[str]:
    async def main() -> Counter[str]:
        await (one := Run(seed)).run()
        return one.seen

    return run_in_simulated_time(main)


@pytest.mark.long
def test_every_history_is_strictly_serial() -> None:
    seen: Counter[str] = Counter()
    for seed in range(SEEDS):
        seen += run(seed)
    missing = {"parallel_commits", "one_range_commits", "bumps", "recoveries_committed", "recoveries_aborted"} - set(seen)
    assert not missing, seen
