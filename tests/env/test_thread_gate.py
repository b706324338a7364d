"""A thread that runs Python code pauses while the event loop has work, and has no hook to pay for otherwise."""

import contextlib
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import trio

from dsdb import scheduler
from dsdb.env import thread_gate
from dsdb.env.poller import current_poller, install_poller
from dsdb.env.thread_gate import ThreadGate
from dsdb.sql.resources.stoppable_work import WorkStopped
from dsdb.sql.resources.worker_thread import evaluate_in_thread

PATIENCE_S = 30


class Spinner:
    def __init__(self):
        self.rounds, self.ends, self.began = 0, False, threading.Event()

    def __call__(self):
        self.began.set()
        while not self.ends:
            self.rounds = abs(self.rounds) + 1
        return "ended"


def is_traceable():
    events = []
    with thread_gate.profile_hook(lambda *event: events.append(event)):
        abs(0)
    return bool(events)


def test_a_thread_pauses_once_for_each_closing_and_can_be_traced_afterwards(monkeypatch):
    monkeypatch.setattr(thread_gate, "SLICE_S", 0.0)
    gate, spinner, pauses = ThreadGate(), Spinner(), threading.Semaphore(0)

    def pause(wait_open, threads):
        assert threads == 1
        pauses.release()
        return wait_open(PATIENCE_S)

    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(gate.run, spinner, pause)
        try:
            assert spinner.began.wait(PATIENCE_S)
            for _ in range(3):
                gate.close()
                assert pauses.acquire(timeout=PATIENCE_S)
                rounds = spinner.rounds
                assert not pauses.acquire(timeout=0.01)
                assert spinner.rounds == rounds
                gate.open()
                while spinner.rounds < rounds + 1000:
                    assert not pauses.acquire(timeout=0.001)
        finally:
            spinner.ends = True
        assert (result.result(), gate.computing) == ("ended", {})
        assert pool.submit(is_traceable).result()


@pytest.mark.parametrize("calls", [1, 2])
def test_an_exception_anywhere_in_a_pause_does_not_block_the_loop(calls):
    gate, left = ThreadGate(), [-1]

    def stop(_frame, event, _argument):
        left[0] -= event == "c_return"
        if not left[0]:
            raise WorkStopped

    with contextlib.suppress(WorkStopped), thread_gate.profile_hook(stop):
        left[0] = calls
        gate.wait_open(0)
    loop = threading.Thread(target=lambda: (gate.close(), gate.open()), daemon=True)
    loop.start()
    loop.join(PATIENCE_S)
    assert not loop.is_alive()
    assert gate.wait_open(0)


@pytest.mark.skipif(sys.platform != "linux", reason="the poller needs epoll")
def test_a_busy_loop_closes_the_gate_an_idle_one_opens_it_and_a_cancellation_passes_it():
    async def main():
        install_poller()
        gate, spinner = current_poller()._gate, Spinner()
        scheduler.CURRENT.scheduler.adapt(is_steady=True)
        scheduler.begin_work().slices = 2 * scheduler.FREE_SLICES
        with trio.fail_after(PATIENCE_S):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(evaluate_in_thread, spinner)
                while not (spinner.rounds and gate.is_closed and not gate.computing):
                    await trio.lowlevel.checkpoint()
                rounds = spinner.rounds
                while spinner.rounds == rounds:  # its least share
                    await trio.lowlevel.checkpoint()
                assert await trio.to_thread.run_sync(gate.wait_open, PATIENCE_S)
                nursery.cancel_scope.cancel()
            while gate._threads:
                await trio.to_thread.run_sync(time.sleep, 0.005)
        assert not gate.computing

    trio.run(main)
