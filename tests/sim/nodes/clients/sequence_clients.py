"""Clients that take values of sequences on all hosts, while one of them moves the sequences forward and changes their options.

Invariants (rule 42):
- No value is returned twice.
- A value lies after all that were returned, and after each setval and RESTART that was acknowledged, before it was asked for.
- `last_value` is at least as far.
"""

import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

from tests.checkers.history import Violation

NUMBERS = "numbers"
NUMBER_TABLES = {NUMBERS: ("CREATE TABLE numbered (id BIGSERIAL, n INT)", "CREATE SEQUENCE falling INCREMENT -2")}
JUMP = 1_000_000
"""Distance between the targets of setval and RESTART.  No run takes so many values."""


@dataclass
class _Known:
    """What clients know of a sequence.  Values are multiplied by `sign`, so that they grow."""

    name: str
    sign: int
    returned: set[int] = field(default_factory=set)
    floor: int = 0
    jumps: int = 0
    may_jump: bool = True
    """False after a jump without an answer, which could still act after the next one."""


class SequenceClients:
    """The clients of the kind NUMBERS.  run: runs a statement on some host."""

    def __init__(self, chance: random.Random, run: Callable[[str], Awaitable[list[tuple[Any, ...]]]]) -> None:
        self._chance = chance
        self._run = run
        self._serial, self._falling = _Known("numbered_id_seq", 1), _Known("falling", -1)

    async def act(self, client: int) -> str:
        """Run one statement, and return the name of the event.  Raises Violation."""
        chance = self._chance
        known = chance.choice((self._serial, self._serial, self._falling))
        if client == 0 and known.may_jump and chance.random() < 0.1:
            return await self._change(known)
        if chance.random() < 0.1:
            floor, [(last_value,)] = known.floor, await self._run(f"SELECT last_value FROM {known.name}")
            if last_value * known.sign < floor:
                raise Violation(f"last_value of {known.name} is {last_value} after {floor * known.sign}")
            return "numbers: read"
        count = chance.choice((1, 1, 1, 1, 1, 1, 3, 40))
        if known is self._serial and chance.random() < 0.3:
            await self._take(known, f"INSERT INTO numbered (n) VALUES {', '.join(['(0)'] * count)} RETURNING id")
            return "numbers: inserted"
        await self._take(known, f"SELECT nextval('{known.name}') FROM generate_series(1, {count})")
        return "numbers: taken"

    async def _take(self, known: _Known, text: str) -> None:
        floor = known.floor
        for (value,) in await self._run(text):
            if value in known.returned:
                raise Violation(f"{known.name} has returned {value} twice")
            if value * known.sign <= floor:
                raise Violation(f"{known.name} has returned {value} after {floor * known.sign}")
            known.returned.add(value)
            floor = value * known.sign
        known.floor = max(known.floor, floor)

    async def _change(self, known: _Known) -> str:
        how = self._chance.choice(("set", "set", "restarted", "altered"))
        if how == "altered":
            await self._run(f"ALTER SEQUENCE {known.name} INCREMENT {self._chance.randint(1, 3) * known.sign}")
            return "numbers: altered"
        known.jumps, known.may_jump = known.jumps + 1, False
        target = known.jumps * JUMP * known.sign
        await self._run(f"SELECT setval('{known.name}', {target})" if how == "set" else f"ALTER SEQUENCE {known.name} RESTART {target}")
        known.floor, known.may_jump = max(known.floor, known.jumps * JUMP - (how != "set")), True
        return f"numbers: {how}"
