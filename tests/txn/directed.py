"""Three ranges of a real store, and one gateway.  Tests intercept its messages."""

import random
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any

import trio

from dsdb.kv.errors import AmbiguousResult, KvError
from dsdb.kv.requests import Reply, Request
from dsdb.txn import KvTransaction
from tests.sim.simulated_time import run_in_simulated_time
from tests.txn.gateways import Gateway, Link, Ranges

A, B, C, D = b"\x10a", b"\x10b", b"\x10c", b"\x10d"
SPLITS = [b"\x10b", b"\x10d"]  # a | b c | d

Interceptor = Callable[[Request, Callable[[Request], Awaitable[Reply]]], Awaitable[Reply]]


class DirectedLink(Link):
    """A network without faults, in which a test can intercept each message."""

    def __init__(self, ranges: Ranges) -> None:
        super().__init__(ranges)
        self.intercept: Interceptor | None = None

    async def serve(self, request: Request) -> Reply:
        if self.intercept is None:
            return await super().serve(request)
        return await self.intercept(request, super().serve)

    def count(self) -> Counter[str]:
        return Counter(type(request).__name__ for request in self.sent)


class World:
    """A cluster of three ranges and one gateway."""

    def __init__(self, ranges: Ranges) -> None:
        self.ranges = ranges
        self.link = DirectedLink(ranges)
        self.gateway = Gateway(ranges, self.link, 1)

    def begin(self, **keywords: Any) -> KvTransaction:
        return self.gateway.transactions.begin(**keywords)

    async def write(self, **rows: bytes) -> int:
        txn = self.begin()
        for name, value in rows.items():
            txn.put(b"\x10" + name.encode(), value)
        ts = await txn.commit()
        await self.gateway.cleaner.drain(1)
        self.link.sent.clear()
        return ts

    async def read(self, *keys: bytes) -> list[bytes | None]:
        return await self.begin().get(keys)

    def left(self) -> list[object]:
        return [*self.ranges.intents().values(), *self.ranges.records().values()]


def run(test: Callable[[World], Awaitable[None]], splits: list[bytes] = SPLITS) -> None:
    async def main() -> None:
        async with trio.open_nursery() as nursery:
            ranges = Ranges(nursery, random.Random(1))
            await ranges.start(splits)
            world = World(ranges)
            await nursery.start(world.gateway.cleaner.run)
            await test(world)
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main)


def lose_reply(kind: type, times: int = 1) -> Interceptor:
    """Return an interceptor that serves requests of a kind but loses the first replies."""
    left = times

    async def intercept(request: Request, serve: Callable[[Request], Awaitable[Reply]]) -> Reply:
        nonlocal left
        reply = await serve(request)
        if isinstance(request, kind) and left:
            left -= 1
            raise KvError(AmbiguousResult("the reply was lost"))
        return reply

    return intercept
