"""Disk threads in simulated time.  They run each call in the event loop, after a fixed or a random delay."""

import random
from collections.abc import Callable

import trio

SYNC_S = (0.0005, 0.001, 0.002, 0.01)


class PromptDisk:
    """Runs each call without a delay, or after `delay_s`."""

    delay_s = 0.0

    async def run[T](self, call: Callable[[], T]) -> T:
        await trio.sleep(self.delay_s)
        return call()

    def try_run_inline(self, call: Callable[[], object]) -> bool:
        return False

    def close(self) -> None:
        """There is nothing to close."""


class SimDisk:
    """Runs each call after a random delay, as a disk would."""

    def __init__(self, chance: random.Random, delays_s: tuple[float, ...] = SYNC_S, *, may_run_inline: bool = True) -> None:
        self._chance = chance
        self._delays_s = delays_s
        self._may_run_inline = may_run_inline
        """Whether half of the calls that ask for it run without a delay, while the disk is not slow."""
        self.slowness = 1
        """Multiplies each delay."""

    async def run[T](self, call: Callable[[], T]) -> T:
        with trio.CancelScope(shield=True):
            await trio.sleep(self._chance.choice(self._delays_s) * self.slowness)
        return call()

    def try_run_inline(self, call: Callable[[], object]) -> bool:
        is_prompt = self._may_run_inline and self.slowness == 1 and self._chance.random() < 0.5
        if is_prompt:
            call()
        return is_prompt

    def close(self) -> None:
        """There is nothing to close."""
