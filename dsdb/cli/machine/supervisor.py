"""The parent process of a machine: it owns the ports, hands connections to its members, and starts and stops them together.

    ports ─▶ start process 1 ─▶ start the others, which join it ─▶ serve ─┬─ a signal ─▶ stop all ─▶ end
                  ▲                                                       │
                  └────────────────────── stop all ◀─ a process crashes ──┘

Invariants:
- It never reads a connection of a client or a node.  A member gets the socket itself, so TLS ends there and no byte is copied.
- The HTTP port answers from the start to the end: process 1 while it takes connections, otherwise the supervisor (`probe_answers`).
- A connection of the shared port goes to the member with the fewest.  During a restart, new connections wait in the port's queue.
- No member closes its store before all have ended their sessions.
- Members are not restarted if they failed to start, keep their data in memory, or crash again and again.  The machine then ends.
"""

import signal
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from typing import NoReturn

import msgspec
import trio

from dsdb.cli.deployment.node_log import tell
from dsdb.cli.machine import layout
from dsdb.cli.machine.member_process import MemberProcess
from dsdb.cli.machine.messages import ALL_DRAINED, OWN_CONNECTION, SHARED_CONNECTION, ProcessSettings, Serves
from dsdb.env import Address, TcpNetwork
from dsdb.env.network import TcpListener, TcpStream
from dsdb.node.node_config import StartError
from dsdb.node.store_directory import full_disk_at_start, has_engine, store_of
from dsdb.tls.credentials import NodeCredentials
from dsdb.tls.errors import CertificateError

CRASHES_MAX, CRASHES_S = 3, 300.0
"""The machine restarts after at most so many crashes within so many seconds."""
STOP_S = 22.0
"""Members that still run this long after they were told to stop are killed.  They limit themselves to 20 s."""
QUICK_STOP_S = 2.0
"""The same after a second signal."""
OTHERS_START_S = 3.0
"""How long connections wait for the other members once the first serves, so that a pool that reconnects does not end up on that one."""
NOTICE_AFTER_S, NOTICE_AGAIN_S = 5.0, 60.0
"""After how long the supervisor says what it waits for, and after how long it repeats that."""
ACCEPT_PAUSE_S = 0.1
"""Pause after failing to accept a connection."""
EXIT_REFUSED, EXIT_CRASHED = 1, 70
"""Exit codes: a node must not run, which a restart would not change; a process was killed."""
EXIT_DAMAGED = 75
"""A node has met a damaged file of its store, which its next start repairs (EX_TEMPFAIL)."""


class Supervisor:
    """Runs the processes of a machine."""

    def __init__(self, settings: ProcessSettings, count: int, announce: Callable[[Address, Address | None, Serves], None]) -> None:
        """announce: says where the machine serves, given its shared port, its HTTP port and its first node."""
        self._settings = settings
        self._config = config = settings.node
        self._count = count
        self._announce = announce
        self._name = layout.machine_name(config)
        self._http: Address | None = None
        """The HTTP port in use."""
        self._members: list[MemberProcess] = []
        self._changed = trio.Event()
        """Set, and replaced, whenever a member reports or ends, and at a signal."""
        self._stops_asked = 0
        """Signals to stop so far."""
        self._is_holding = False
        """Whether connections of the shared port wait for more members."""
        self._is_stopping = False
        """Whether the members were told to stop, for a restart or for good."""
        self._crash: str | None = None
        """How the member ended that has caused the present stop or restart."""

    async def run(self, ending_signals: list[signal.Signals]) -> int:
        """Run until a signal or a failure, and return the exit code.  No member is left then.  Raises StartError."""
        async with AsyncExitStack() as stack:
            ports = layout.own_ports(self._config, self._count)
            why = f" {self._count} processes need the {self._count} ports after that of --listen."
            shared = await _listen(stack, self._config.listen)
            own = [await _listen(stack, Address(self._config.listen.host, port), why) for port in ports]
            async with trio.open_nursery() as nursery:
                await nursery.start(self._obey_signals, ending_signals)
                if self._config.http is not None:
                    http = await _listen(stack, self._config.http)
                    self._config = msgspec.structs.replace(self._config, http=Address(self._config.http.host, http.address.port))
                    self._http = http.address
                    nursery.start_soon(self._hand_http, http, probe_answers(self._config.certs_dir, self._why_unready), nursery)
                nursery.start_soon(self._tell_waits)
                code = await self._run_and_restart(shared, own)
                nursery.cancel_scope.cancel()
        return code

    async def _obey_signals(self, ending: list[signal.Signals], *, task_status: trio.TaskStatus[None]) -> None:
        with trio.open_signal_receiver(*ending, signal.SIGHUP, signal.SIGUSR2) as signals:
            task_status.started()
            async for number in signals:
                if number in ending:
                    self._stops_asked += 1
                    self._note_change()
                    continue
                for member in self._members:
                    if member.serves is not None:  # earlier it has no handler, and would die
                        member.send_signal(signal.Signals(number))

    async def _run_and_restart(self, shared: TcpListener, own: list[TcpListener]) -> int:
        crashes: list[float] = []
        while True:
            failed = await self._run_members(shared, own)
            if failed is None:
                return 0
            assert failed.exit_code is not None
            code = failed.exit_code if failed.exit_code > 0 else EXIT_CRASHED
            self._crash = _end_of(failed)
            crashes = [at for at in (*crashes, trio.current_time()) if trio.current_time() - at < CRASHES_S]
            has_served = all(member.serves is not None for member in self._members)
            if code == EXIT_REFUSED or not (has_served or code == EXIT_DAMAGED) or self._stops_asked:
                outcome = "the machine stops"
            elif self._config.store is None:
                outcome = "the machine stops, because its data was in memory"
            elif len(crashes) > CRASHES_MAX:
                outcome = f"the machine stops after {len(crashes)} crashes within {CRASHES_S / 60:.0f} minutes"
            else:
                tell(f"{self._crash}: all {self._count} processes start again", err=True, is_logged=False)
                continue
            tell(f"{self._crash}: {outcome}", err=True, is_logged=False)
            return code

    async def _run_members(self, shared: TcpListener, own: list[TcpListener]) -> MemberProcess | None:
        """Start all members, serve, and stop them.  Return the member that failed first."""
        self._members, self._is_stopping = [], False
        try:
            async with trio.open_nursery() as nursery:
                for number, listener in enumerate(own, 1):
                    member = MemberProcess(number, self._note_change)
                    self._members.append(member)
                    nursery.start_soon(member.watch)
                    nursery.start_soon(self._hand_own, listener, member)
                async with trio.open_nursery() as serving:
                    serving.start_soon(self._hand_shared, shared)
                    serving.start_soon(self._start, shared.address, [listener.address for listener in own])
                    await self._wait(lambda: self._stops_asked > 0 or any(map(_is_leaving, self._members)))
                    serving.cancel_scope.cancel()
                failed = next((member for member in self._members if member.exit_code), None)
                self._is_stopping, self._crash = True, None if failed is None else _end_of(failed)
                await self._stop(nursery)
                nursery.cancel_scope.cancel()
        except* OSError as errors:
            error = errors.exceptions[0]
            raise StartError(full_disk_at_start(self._config.store, error) or f"the processes cannot be started: {error}.") from errors
        finally:
            for member in self._members:
                member.close()
        # A member that had not started yet dies of the signal that stops it.
        return failed or next((member for member in self._members if member.exit_code and member.serves is not None), None)

    async def _start(self, shared: Address, addresses: list[Address]) -> None:
        first, *others = self._members
        configs = layout.member_configs(self._config, self._name, shared, addresses)
        self._is_holding = False
        first.begin(msgspec.structs.replace(self._settings, node=configs[0]))
        await self._wait(lambda: first.serves is not None)
        # Only now, when it is certain that no other process uses the store.
        if self._config.store is not None:
            layout.record_machine_name(self._config.store, self._name)
            layout.make_stores(self._config.store, self._count)
        self._is_holding = True
        for member, config in zip(others, configs[1:]):
            member.begin(msgspec.structs.replace(self._settings, node=config))
        with trio.move_on_after(OTHERS_START_S):
            await self._wait(lambda: all(member.serves is not None for member in others))
        self._is_holding = False
        self._note_change()
        await self._wait(lambda: all(member.serves is not None for member in others))
        nodes = ", ".join(f"{member.serves.node_id} (port {at.port})" for member, at in zip(self._members, addresses) if member.serves)
        tell(f"{self._count} processes run as one machine, with the nodes {nodes}", is_logged=False)
        assert first.serves is not None
        self._crash = None
        self._announce(shared, self._http, first.serves)

    async def _stop(self, nursery: trio.Nursery) -> None:
        def has_ended() -> bool:
            return all(member.exit_code is not None for member in self._members)

        self._note_change()
        for member in self._members:
            member.send_signal(signal.SIGTERM)
        with trio.move_on_after(STOP_S):
            await self._wait(lambda: self._stops_asked > 1 or all(map(_is_leaving, self._members)))
            for member in self._members:
                nursery.start_soon(member.order, ALL_DRAINED)
            await self._wait(lambda: self._stops_asked > 1 or has_ended())
        for member in self._members:
            member.end_at_once()
        with trio.move_on_after(QUICK_STOP_S):
            await self._wait(has_ended)

    async def _hand_shared(self, listener: TcpListener) -> NoReturn:
        def takers() -> list[MemberProcess]:
            return [] if self._is_holding else [member for member in self._members if member.accepts]

        while True:
            await self._wait(lambda: bool(takers()))
            async with await _accept(listener) as stream:
                await self._wait(lambda: bool(takers()))
                # If all refuse sessions, one of them tells the client why.  Among equals the first, which usually has the oracle.
                member = min(takers(), key=lambda member: (member.is_refusing, member.connections))
                await member.order(SHARED_CONNECTION, stream.sock)

    async def _hand_own(self, listener: TcpListener, member: MemberProcess) -> NoReturn:
        while True:
            async with await _accept(listener) as stream:
                # Otherwise the other node learns at once that this one is down, as from a closed port.
                if member.has_begun:
                    await member.order(OWN_CONNECTION, stream.sock)

    async def _hand_http(self, listener: TcpListener, answer: Callable[[TcpStream], Awaitable[None]], nursery: trio.Nursery) -> NoReturn:
        while True:
            stream = await _accept(listener)
            if self._members and self._members[0].accepts and not self._is_stopping and self._members[0].hand_http(stream.sock):
                await stream.aclose()
            else:
                nursery.start_soon(answer, stream)

    def _awaited(self) -> str | None:
        """Say what the machine waits for; None if it serves, or if process 1 waits for `dsdb init`, which that says itself."""
        if self._is_stopping:
            steps = [f"process {member.number} to stop" for member in self._members if member.exit_code is None]
        else:
            steps = [f"process {each.number} to {self._step_of(each)}" for each in self._members if each.has_begun and not each.accepts]
        return f"waiting for {', '.join(steps)}" if steps else None

    def _step_of(self, member: MemberProcess) -> str:
        if self._config.store is not None and has_engine(store_of(self._config.store, member.number)):
            return "open its store"
        return "join the cluster" if member.number > 1 or self._config.join else "found the cluster"

    def _why_unready(self) -> str:
        state = "the machine is stopping" if self._is_stopping else "the machine is starting"
        if self._crash is not None and not self._stops_asked:
            state = f"the machine restarts, because {self._crash}"
        return state if (awaited := self._awaited()) is None else f"{state}; {awaited}"

    async def _tell_waits(self) -> NoReturn:
        while True:
            await self._wait(lambda: self._awaited() is not None)
            awaited, since, pause_s = self._awaited(), trio.current_time(), NOTICE_AFTER_S
            while True:
                with trio.move_on_after(pause_s):
                    await self._wait(partial(self._has_moved_on, awaited))
                    break
                tell(f"{awaited} ({trio.current_time() - since:.0f} s so far)", is_logged=False)
                pause_s = NOTICE_AGAIN_S

    def _has_moved_on(self, awaited: str | None) -> bool:
        return self._awaited() != awaited

    async def _wait(self, condition: Callable[[], bool]) -> None:
        while not condition():
            await self._changed.wait()

    def _note_change(self) -> None:
        self._changed.set()
        self._changed = trio.Event()


async def _listen(stack: AsyncExitStack, address: Address, why: str = "") -> TcpListener:
    try:
        listener = await TcpNetwork().listen(address)
    except OSError as error:
        raise StartError(f"cannot listen at {address}: {error.strerror or error}.{why}") from error
    stack.push_async_callback(listener.aclose)
    return listener


def _end_of(member: MemberProcess) -> str:
    assert member.exit_code is not None
    how = f"ended with code {member.exit_code}" if member.exit_code > 0 else f"was killed by signal {-member.exit_code}"
    return f"process {member.number} {how}"


def _is_leaving(member: MemberProcess) -> bool:
    return member.is_drained or member.exit_code is not None


async def _accept(listener: TcpListener) -> TcpStream:
    while True:
        try:
            return await listener.accept()
        except OSError:
            await trio.sleep(ACCEPT_PAUSE_S)  # out of file descriptors; open connections go on


def probe_answers(certs_dir: Path | None, why_unready: Callable[[], str]) -> Callable[[TcpStream], Awaitable[None]]:
    """Return a function that serves a connection and closes it.  why_unready: may be called from a thread.  Raises StartError.

    Invariants:
    - A connection ends after one request, so that the client's next one reaches process 1 once that runs.
    """
    # Only now, because nodes without an HTTP port start faster without them.
    from dsdb.node.http.application import HttpApplication
    from dsdb.node.http.metrics import NodeMetrics, unavailable
    from dsdb.node.http.server import HttpConnections

    try:
        credentials = None if certs_dir is None else NodeCredentials(certs_dir)
    except CertificateError as error:
        raise StartError(f"{error}.") from error
    application = HttpApplication(lambda: unavailable(why_unready()), NodeMetrics(dict))
    return HttpConnections(application, credentials, keeps_alive=False).serve
