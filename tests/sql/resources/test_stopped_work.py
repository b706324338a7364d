"""A cancelled statement stops computing, and other statements do not wait for long work."""

import sys
import threading
import time

import pytest
import trio

import dsdb
from dsdb.sql.functions.search import dictionaries, headlines
from dsdb.sql.functions.search.conversion import to_tsvector
from dsdb.sql.resources import stoppable_work, worker_thread
from dsdb.sql.resources.stoppable_work import StoppableWork, WorkStopped
from dsdb.sql.resources.worker_thread import evaluate_in_thread, run_in_thread

PATIENCE_S = 120


class Endless:
    """Work that never ends by itself."""

    def __init__(self):
        self.began, self.ended = threading.Semaphore(0), threading.Semaphore(0)
        self.threads = []

    def __call__(self, *arguments):
        try:
            self.threads.append(threading.current_thread().name)
            self.began.release()
            end = time.monotonic() + 2 * PATIENCE_S
            while time.monotonic() < end:
                time.sleep(0.001)
        finally:
            self.ended.release()


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT ts_headline(repeat('a b ', 20000), 'b')",
        "SELECT ts_headline(body, 'b') FROM texts",
        "SELECT ts_headline(string_agg('a b ', ''), 'b') FROM generate_series(1, 20000)",
        "SELECT nextval('s'), ts_headline((SELECT body FROM texts), 'b')",
        "SET executor = engine; SELECT ts_headline(body, 'b') FROM texts",
        "INSERT INTO texts SELECT ts_headline(body, 'b') FROM texts",
        "DO $$ DECLARE t text := (SELECT body FROM texts); BEGIN t := ts_headline(t, 'b'); END $$",
    ],
)
def test_a_cancelled_function_stops(connection, monkeypatch, statement):
    monkeypatch.setattr(headlines, "_tokens", endless := Endless())
    canceller = threading.Thread(target=lambda: endless.began.acquire(timeout=PATIENCE_S) and connection.cancel())
    canceller.start()
    with pytest.raises(dsdb.Error) as caught:
        connection.execute(f"SET executor = rows; {statement}")
    canceller.join()
    assert caught.value.sqlstate == "57014"
    assert endless.ended.acquire(timeout=PATIENCE_S)
    assert "dsdb-node" not in endless.threads


@pytest.fixture(scope="module")
def connection():
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE SEQUENCE s; CREATE TABLE texts (body text); INSERT INTO texts SELECT repeat('a b ', 20000)")
        yield opened


def test_parsing_does_not_wait_for_long_work():
    endless = Endless()

    async def scenario():
        async with trio.open_nursery() as nursery:
            for _ in range(worker_thread.THREADS_MAX + 1):
                nursery.start_soon(evaluate_in_thread, endless)
            for _ in range(worker_thread.THREADS_MAX):
                assert await trio.to_thread.run_sync(endless.began.acquire, True, PATIENCE_S)
            assert await run_in_thread(len, "text") == 4
            assert len(endless.threads) == worker_thread.THREADS_MAX
            nursery.cancel_scope.cancel()
        assert await evaluate_in_thread(len, "text") == 4

    trio.run(scenario)
    assert all(endless.ended.acquire(timeout=PATIENCE_S) for _ in endless.threads)


def test_threads_that_cannot_be_interrupted_make_room_up_to_a_limit(monkeypatch):
    monkeypatch.setattr(stoppable_work, "_CAN_INTERRUPT", False)
    began, may_end = threading.Semaphore(0), threading.Event()

    async def abandon(count):
        for _ in range(count):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(evaluate_in_thread, lambda: began.release() or may_end.wait(2 * PATIENCE_S))
                assert await trio.to_thread.run_sync(began.acquire, True, PATIENCE_S)
                nursery.cancel_scope.cancel()

    async def scenario():
        await abandon(worker_thread.THREADS_MAX)
        with trio.fail_after(PATIENCE_S):
            assert await evaluate_in_thread(len, "text") == 4
        await abandon(worker_thread.ABANDONED_MAX)
        limiter = worker_thread._threads.get()["values"]
        assert limiter.available_tokens == 0
        may_end.set()
        with trio.fail_after(PATIENCE_S):
            while limiter.borrowed_tokens:  # noqa: ASYNC110 (a limiter has no event for this)
                await trio.sleep(0.01)
        assert limiter.total_tokens == worker_thread.THREADS_MAX

    try:
        trio.run(scenario)
    finally:
        may_end.set()


def test_an_exception_never_arrives_after_the_work():
    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    try:
        for turns in range(0, 20_000, 100):
            work = StoppableWork()
            try:
                work.run(lambda work=work, turns=turns: [work.stop(), *[abs(turn) for turn in range(turns)]])
            except WorkStopped:
                continue
            assert sum([abs(turn) for turn in range(2_000)])
    finally:
        sys.setswitchinterval(interval)


def test_work_that_is_stopped_while_it_waits_for_a_lock_does_not_keep_it():
    work, lock, began = StoppableWork(), threading.Lock(), []

    def wait_and_spin():
        began.append(True)
        with lock:
            pass
        while True:
            time.sleep(0.001)

    def run():
        with pytest.raises(WorkStopped):
            work.run(wait_and_spin)

    with lock:
        (thread := threading.Thread(target=run, daemon=True)).start()
        while not (began and stoppable_work._is_entering_block(sys._current_frames()[thread.ident])):
            time.sleep(0.001)
        assert work._interrupt()
    work.stop()
    thread.join(PATIENCE_S)
    assert not thread.is_alive()
    assert not lock.locked()


def test_a_long_text_is_analysed_in_pieces(monkeypatch):
    text = "./a ~b <i>The cats</i>.. sat-on  a.org/x\n ~c " * 40
    texts = [text, text.replace("..", ""), " " + text]
    whole = [to_tsvector("english", each) for each in texts]
    monkeypatch.setattr(dictionaries, "SPLIT_CHARS", 3)
    assert [to_tsvector("english", each) for each in texts] == whole
