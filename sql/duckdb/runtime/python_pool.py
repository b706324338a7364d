"""A node's worker processes for one language, and the order in which statements get them.

A session whose functions have left something in SD or GD has a *home*, the worker that keeps it, and waits for that one.  Others take an
idle worker that is nobody's home, then a new one, then the idle one that is the home of the fewest.

Invariants:
- At most `count_max` workers exist.  None is started before a statement needs it.
- Waiting statements are served in their order, and wait at most `timeout_s`.
"""

import msgspec
import trio

from dsdb.sql.errors import (
    ExternalRoutineError,
    InsufficientPrivilegeError,
    InsufficientResourcesError,
    ObjectNotInStateError,
    ProgramLimitError,
    SqlError,
)
from dsdb.sql.python.messages import Failure, ToNode, decode_to_node
from dsdb.sql.python.port import WorkerLostError, WorkerProcess, Workers

ERROR_FIELDS = ("detail", "hint", "schema", "table", "column", "datatype", "constraint")
CREATE_AGAIN = "Read its code with pg_get_functiondef(), and run that statement on a connection of dsdb.connect() to this directory."


class Worker(msgspec.Struct, eq=False):
    """A worker.  sessions: those whose home it is; ended: sessions that it has not been told to forget yet."""

    process: WorkerProcess
    is_idle: bool = False
    is_dead: bool = False
    sessions: set[int] = set()
    ended: list[int] = []

    def kill(self) -> None:
        """End it.  Any thread may call this."""
        self.is_dead = True
        self.process.kill()


class _Waiter(msgspec.Struct, eq=False):
    session: int | None
    served: trio.Event
    worker: Worker | None = None
    error: SqlError | None = None


class WorkerPool:
    """Lends workers."""

    def __init__(self, workers: Workers | None, node_id: int) -> None:
        self.port = workers
        self.trusted = None if workers is None else workers.trusted
        """The functions that the node runs; None: all."""
        self._node_id = node_id
        self._workers: list[Worker] = []
        self._waiters: list[_Waiter] = []
        self._homes: dict[int, Worker] = {}
        """By the session's number.  The worker may be dead, until the session has learnt that."""
        self.running: dict[int, Worker] = {}
        """The workers that sessions have borrowed.  Calls within a call use the same one, so recursion takes no more."""

    @property
    def limits(self) -> Workers:
        """The limits.  Raises ObjectNotInStateError if the node runs no functions in Python."""
        if self.port is None:
            hint = "Start all nodes with --python."
            raise ObjectNotInStateError(f"node {self._node_id} does not run functions in Python", hint=hint)
        return self.port

    def check_trust(self, name: str, digest: str) -> None:
        """Check that the node may run a function (`trust`).  Raises InsufficientPrivilegeError."""
        if self.trusted is not None and digest not in self.trusted:
            message = f"embedded node {self._node_id} does not run {name}, because its own process has not created it"
            raise InsufficientPrivilegeError(message, hint=CREATE_AGAIN)

    async def borrow(self, session: int | None = None) -> Worker:
        """Wait for a worker, which the caller gives back.  Raises ObjectNotInStateError, InsufficientResourcesError."""
        if (worker := self.borrow_nowait(session)) is not None:
            return worker
        self._waiters.append(waiter := _Waiter(session, trio.Event()))
        try:
            with trio.move_on_after(self.limits.timeout_s):
                await waiter.served.wait()
        except BaseException:
            if waiter.worker is not None:
                self.give_back(waiter.worker)
            raise
        finally:
            if waiter in self._waiters:
                self._waiters.remove(waiter)
        if waiter.worker is None:
            message = f"no worker for functions in Python has become free on node {self._node_id} within {self.limits.timeout_s:g} s"
            raise waiter.error or InsufficientResourcesError(message, hint="Start the node with more --python-workers.")
        return waiter.worker

    def borrow_nowait(self, session: int | None = None) -> Worker | None:
        """Do the same, but return None instead of waiting."""
        while (worker := self._choose(session)) is not None and worker.is_idle and worker.process.has_ended():
            worker.kill()
            self._workers.remove(worker)
        if worker is not None:
            worker.is_idle = False
        return worker

    def _choose(self, session: int | None) -> Worker | None:
        home = None if session is None else self._homes.get(session)
        if home is not None and not home.is_dead:
            return home if home.is_idle else None
        best = min([worker for worker in self._workers if worker.is_idle], key=lambda worker: len(worker.sessions), default=None)
        if (best is not None and not best.sessions) or len(self._workers) >= self.limits.count_max:
            return best
        try:
            self._workers.append(Worker(self.limits.start()))
        except OSError as error:
            raise InsufficientResourcesError(f"node {self._node_id} cannot start a worker for functions in Python: {error}") from None
        return self._workers[-1]

    def give_back(self, worker: Worker) -> None:
        """Take back a worker that waits for a call, or is dead."""
        worker.is_idle = True
        if worker.is_dead:
            self._workers.remove(worker)
        for waiter in list(self._waiters):
            try:
                waiter.worker = self.borrow_nowait(waiter.session)
            except SqlError as error:
                waiter.error = error
            if waiter.worker is not None or waiter.error is not None:
                self._waiters.remove(waiter)
                waiter.served.set()

    def take_lost_state(self, session: int) -> bool:
        """Tell whether the session's home has ended, once."""
        is_lost = session in self._homes and self._homes[session].is_dead
        if is_lost:
            del self._homes[session]
        return is_lost

    def note_state(self, session: int, worker: Worker, has_state: bool) -> None:
        """Record whether a worker keeps something for a session."""
        if has_state:
            self._homes[session] = worker
            worker.sessions.add(session)
        elif self._homes.pop(session, None) is not None:
            worker.sessions.discard(session)

    def end_session(self, session: int) -> None:
        """Let the session's home drop its state before its next call."""
        if (home := self._homes.pop(session, None)) is not None:
            home.sessions.discard(session)
            home.ended.append(session)

    def close(self) -> None:
        """End all workers."""
        for worker in self._workers:
            worker.kill()

    def lost(self, name: str, error: WorkerLostError | TimeoutError) -> SqlError:
        """Return the error for a worker that has ended in a function, or has not answered in time."""
        if isinstance(error, WorkerLostError):
            hint = f"A worker may use {self.limits.memory_bytes >> 20} MiB of memory (--python-memory)."
            return ExternalRoutineError(f"the process that ran {name} on node {self._node_id} {error}", hint=hint)
        message = f"{name} has run for more than {self.limits.timeout_s:g} s on node {self._node_id}"
        return ProgramLimitError(message, hint="Start the node with a longer --python-timeout.")


def read_message(data: bytearray) -> ToNode:
    """Decode a worker's message.  Raises WorkerLostError."""
    try:
        message: ToNode = decode_to_node(data)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        raise WorkerLostError("has sent an invalid message") from None
    return message


def error_of(failure: Failure) -> SqlError:
    """Return the error with which a function has ended."""
    error = ExternalRoutineError(failure.message)
    error.sqlstate = failure.sqlstate
    for field in (*ERROR_FIELDS, "context"):
        setattr(error, field, failure.fields.get(field))
    return error
