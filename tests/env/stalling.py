"""A process with a watchdog, whose event loop stands still when a line of standard input says how (`test_watchdog`)."""

import ctypes
import faulthandler
import os
import signal
import sys
import time

import trio
import trio.testing

from dsdb.env.watchdog import Watchdog


def planted_loop() -> None:
    while True:
        time.sleep(0.01)


def planted_library() -> None:
    """Wait for ever in C code that holds the GIL, and that no signal interrupts."""
    library, mutex = ctypes.PyDLL(None), ctypes.create_string_buffer(128)
    library.pthread_mutex_init(mutex, None)
    library.pthread_mutex_lock(mutex)
    library.pthread_mutex_lock(mutex)


async def main(limit_s: float) -> None:
    watchdog = Watchdog(limit_s=limit_s, end=lambda _: os._exit(70))
    watchdog.is_serving = True
    faulthandler.register(signal.SIGUSR2)
    signals = (signal.SIGTERM, signal.SIGINT)
    with trio.open_signal_receiver(*signals), watchdog.obeying(signals, None):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(watchdog.run)
            await trio.testing.wait_all_tasks_blocked()
            print("runs", flush=True)
            line = (await trio.to_thread.run_sync(sys.stdin.readline)).strip()
            if line:
                print("stalls", flush=True)
                globals()[line]()
            nursery.cancel_scope.cancel()


if __name__ == "__main__":
    trio.run(main, float(sys.argv[1]))
