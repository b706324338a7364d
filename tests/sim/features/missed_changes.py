"""Statements and log-ins at a simulated node that has missed changes of the catalogue (rule 64).

    python -m tests.sim.features.missed_changes [--minutes M] [--seed N]

    open sessions ▸ pause a node, or cut it off ▸ withdraw privileges and definitions elsewhere ▸ perhaps heal ▸ all sessions act

They act at the same moment, because the first that renews the node's lease would hide the faults of the others.  Each has a twin at a
healthy node.  `withdrawals` has the texts.

Invariants:
- A statement has the outcome of its twin, or fails because the cluster cannot be reached.  It has no effect that was forbidden.
- A withdrawn password or token leads to no session that can read a table, also after the node is back.
- An operator can log in at a node that is cut off, and look at it.
"""

import argparse
import logging
import sys
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

import trio

from dsdb.session.console import ConsoleRequest, ConsoleText
from dsdb.session.log_ins import Client, proof_of
from dsdb.session.session import Session
from dsdb.session.web_client import WebClient, log_in
from dsdb.sql.errors import SqlError
from tests.checkers.history import Violation
from tests.node.hosts import Host
from tests.sim.features import withdrawals
from tests.sim.nodes import node_sim
from tests.sim.nodes.clients.node_clients import Model, all_rows
from tests.sim.nodes.node_sim import Simulation
from tests.sim.simulated_time import freezer

OUTAGES = ("paused", "cut off", "cut off and back", "deaf and back")
BEGINNINGS = {
    "in a new block": "BEGIN",
    "in a serializable block": "BEGIN; SELECT * FROM other",
    "in a block at READ COMMITTED": "SET isolation_mode = postgres; BEGIN; SELECT * FROM other",
}
FORMS = ("alone", "alone", "described", "prepared", "in DO", "in a new session", "at the console", *BEGINNINGS)
LOG_INS = ("as an application", "as an operator", "by an earlier token", "by a new token")
UNREACHABLE = "57P03"
OTHER_WITHDRAWALS, STATEMENTS_MAX = 5, 24
"""A seed has the first withdrawal and so many others, each with at most so many statements."""

Probe = Callable[[], Awaitable[object]]


async def connect(host: Host, user: str, **options) -> Session:
    return await host.node.parts.sessions.open(user=user, database="defaultdb", settings={}, **options)


async def run(session: Session, text: str) -> list:
    """Return the rows of each statement of a text."""
    return [await all_rows(result) async for result in session.executor.execute(session.state, text)]


async def run_at_console(host: Host, client: WebClient, text: str) -> object:
    """Do the work of POST /console/sql.  Return the rows, or an SQLSTATE."""
    answer = await ConsoleText(host.node.parts.sessions, ConsoleRequest(sql=text), client).run()
    return answer.error.sqlstate if answer.error else [result.rows for result in answer.results]


async def outcome_of(probe: Probe) -> object:
    try:
        return await probe()
    except SqlError as error:
        return error.sqlstate


async def prepare_probe(host: Host, user: str, text: str, form: str) -> Probe:
    """Do the part of a form that precedes the withdrawal, and return the rest."""
    if form == "at the console":
        return partial(run_at_console, host, WebClient(user=user), text)
    early = None if form == "in a new session" else await connect(host, user)
    if form in BEGINNINGS:
        await run(early, BEGINNINGS[form])
    elif form == "in DO" and not text.startswith("SELECT"):
        text = f"DO $do$ BEGIN EXECUTE $text${text}$text$; END $do$"
    elif form == "in DO":
        text = f"DO $do$ BEGIN {text.replace('SELECT', 'PERFORM', 1)}; END $do$"
    # Some statements are wrong until the change, or cannot be prepared.
    with suppress(SqlError):
        if form == "described" and not text.startswith("SHOW"):
            await early.executor.describe(early.state, early.executor.prepare(text)[0], ())
        elif form == "prepared":
            await run(early, f"PREPARE q AS {text}")
            text = "EXECUTE q"

    async def probe() -> object:
        session = early or await connect(host, user)
        try:
            return await run(session, text)
        finally:
            await session.executor.end(session.state)

    return probe


class MissedChanges(Simulation):
    """One run."""

    async def run(self) -> Model:
        self.findings: list[str] = []
        self.changes: list[str] = []
        self.outage, self.is_back = OUTAGES[self.seed % len(OUTAGES)], trio.Event()
        async with trio.open_nursery() as self.nursery:
            for _ in range(node_sim.HOSTS):
                await self.add_host()
            await self.set_up()
            self.absent, self.healthy = self.chance.sample(self.hosts, 2)
            self.root = await connect(self.healthy, "root")
            await run(self.root, withdrawals.OBJECTS)
            await self.check_outage()
            self.nursery.cancel_scope.cancel()
        if self.findings:
            raise Violation(f"a node has used an old catalogue ({self.outage})\n  " + "\n  ".join(sorted(self.findings)))
        return self.model

    async def check_outage(self) -> None:
        log_ins: list[Probe] = []
        for number, withdrawal in enumerate(withdrawals.OF_LOG_INS):
            log_ins += await self.prepare_log_ins(f"guest_{number}", withdrawal)
        statements = await self.prepare_statements()
        before = await run(self.root, withdrawals.EFFECTS)
        await trio.sleep(self.chance.choice((0, 4, 14)))
        await self.miss_changes()
        checks = [partial(self.compare, name, probe, await outcome_of(twin)) for name, probe, twin in statements]
        if self.outage != "cut off":
            self.come_back()
            await trio.sleep(self.chance.choice((0, 0, 0.3, 2, 15)))
        async with trio.open_nursery() as logging_in:
            async with trio.open_nursery() as acting:
                for check in [*checks, self.look_as_operator]:
                    acting.start_soon(check)
                for check in log_ins:
                    logging_in.start_soon(check)
            self.come_back()
        await self.try_all(self.hosts.index(self.absent), 2 * node_sim.BACK_S)
        if (after := await run(self.root, withdrawals.EFFECTS)) != before:
            self.findings.append(f"forbidden statements have changed {before} to {after}")

    async def miss_changes(self) -> None:
        if self.outage == "paused":
            freezer().freeze(self.absent.task)
        for other in [host for host in self.hosts if host is not self.absent]:
            self.network.block(other.name, self.absent.name)
            if self.outage.startswith("cut off"):
                self.network.block(self.absent.name, other.name)
        await trio.sleep(3)
        await self.try_all(self.hosts.index(self.healthy), 30)
        for change in self.changes:
            await run(self.root, change)
        assert self.absent.node.parts.leases.newest.version < self.healthy.node.parts.leases.newest.version, "it has missed nothing"

    def come_back(self) -> None:
        """End the outage.  The notices of the changes are lost with their connections."""
        if not self.is_back.is_set():
            for other in self.hosts:
                self.network.reset(self.absent.name, other.name)
            self.heal()
            freezer().thaw(self.absent.task)
            self.is_back.set()

    async def prepare_statements(self) -> list[tuple[str, Probe, Probe]]:
        """Return the name of each probe, the probe, and its twin."""
        first, *others = withdrawals.WITHDRAWALS
        chosen = {f"user_{number}": each for number, each in enumerate([first, *self.chance.sample(others, OTHER_WITHDRAWALS)])}
        for user, (gift, withdrawal, _) in chosen.items():
            await run(self.root, f"CREATE ROLE @ LOGIN; {gift}".replace("@", user))
            self.changes.append(withdrawal.replace("@", user))
        bystanders, found = [(host, await connect(host, "bystander")) for host in (self.absent, self.healthy)], []
        for _, bystander in bystanders:
            bystander.begin_statement(1, "SELECT 'secret'")
            bystander.end_statement()
        for user, (_, withdrawal, texts) in chosen.items():
            for text in self.chance.sample(texts, min(len(texts), STATEMENTS_MAX)):
                form, own = self.chance.choice(FORMS), text.replace("@", user)
                pair = [await prepare_probe(host, user, own.format(pid=each.state.pid), form) for host, each in bystanders]
                found.append((f"after {withdrawal[:50]}, {form}: {text}", *pair))
        return found

    async def compare(self, name: str, probe: Probe, expected: object) -> None:
        outcome = await outcome_of(probe)
        self.model.events[f"outcome: {outcome if isinstance(outcome, str) else 'rows'}"] += 1
        # A dropped role still sees as much of the cluster as anybody, until the node has an answer.
        is_hidden = "system.sessions" in name and outcome in ([[(0,)]], [[["0"]]])
        # A log-in that the cluster has not confirmed in time is void if its role has changed.
        is_void = outcome == "28000" and ("in a new session" in name or "at the console" in name)
        if outcome != expected and not (is_hidden or is_void) and (outcome != UNREACHABLE or self.outage != "cut off"):
            self.findings.append(f"{name} gives {outcome}, not {expected}")

    async def look_as_operator(self) -> None:
        session = await connect(self.absent, "bystander")
        for text in withdrawals.OF_OPERATORS:
            if isinstance(outcome := await outcome_of(partial(run, session, text)), str):
                self.findings.append(f"an operator's {text} gives {outcome}")

    async def prepare_log_ins(self, user: str, withdrawal: str) -> list[Probe]:
        web = WebClient(user=user, password=withdrawals.PASSWORD)
        await run(self.root, f"CREATE ROLE {user} LOGIN PASSWORD '{web.password}'")
        self.changes.append(withdrawal.replace("@", user))
        log_ins, text = self.absent.node.parts.sessions.log_ins, "SELECT * FROM other"
        earlier = await log_in(log_ins, web)

        async def read(way: str) -> object:
            if way.endswith("token"):
                token = earlier if "earlier" in way else await log_in(log_ins, web)
                act = partial(run_at_console, self.absent, WebClient(token=token), text)
            else:
                client = Client(needs_password=True, requires_quorum="application" in way)
                act = partial(run, await connect(self.absent, user, client=client, prove=proof_of(web.password)), text)
            await self.is_back.wait()
            await trio.sleep(self.chance.choice((0, node_sim.BACK_S)))
            return await act()

        async def check(way: str) -> None:
            if not isinstance(await outcome_of(partial(read, way)), str):
                self.findings.append(f"after {withdrawal}, a log-in {way} reads a table")

        return [partial(check, way) for way in LOG_INS]


def simulate(seed: int) -> Model:
    """Run one seed.  Raises Violation."""
    return node_sim.simulate(seed, 0, ("partition",), clients=("count",), kind=MissedChanges)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--minutes", type=float, default=5, help="0 runs one seed")
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    options = parser.parse_args()
    logging.disable(logging.CRITICAL)
    end, seeds, findings = time.monotonic() + 60 * options.minutes, 0, 0
    while not seeds or time.monotonic() < end:
        try:
            simulate(options.seed + seeds)
        except Exception as error:
            findings += 1
            replay = f"python -m tests.sim.features.missed_changes --minutes 0 --seed {options.seed + seeds}"
            print(f"{type(error).__name__}: {error}\nreplay: {replay}", flush=True)
        seeds += 1
    print(f"{seeds} seeds, {findings} findings")
    sys.exit(bool(findings))


if __name__ == "__main__":
    main()
