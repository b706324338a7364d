"""The nodes of one case, and clients that reach them over PostgreSQL's protocol."""

import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from contextvars import copy_context
from pathlib import Path
from typing import NamedTuple

import trio

from dsdb.env import Address
from dsdb.env.processor import ProcessorTimes
from dsdb.protocol.postgres.frames import Fields
from dsdb.protocol.postgres.messages import CANCEL_CODE
from tests.checkers.history import Violation
from tests.node.hosts import Host, Hosts, until
from tests.session import postgres_client
from tests.sim.network import SimHost

OPERATOR, OTHERS = "operator", "others"
"""The machines of the operation's client, and of all other clients."""
CONNECTION_LOST, OUTCOME_UNKNOWN = "08006", "40003"
TRANSIENT = ("40001", "40P01", OUTCOME_UNKNOWN, "53100", "57P01", "57P03", CONNECTION_LOST)
"""The errors that a fault may cause.  A client then tries again."""
PATIENCE_S = 60.0
"""Time for which a client tries a statement again."""
REPLICAS = 3

Row = tuple[str | None, ...]


class Answer(NamedTuple):
    """What a client was told.  rows: of the last statement, also before an error.  sqlstate: empty after a success."""

    rows: list[Row]
    notices: list[str]
    sqlstate: str = ""
    message: str = ""

    @property
    def has_succeeded(self) -> bool | None:
        """None if the client cannot know."""
        return None if self.sqlstate in (OUTCOME_UNKNOWN, CONNECTION_LOST) else not self.sqlstate

    def __str__(self) -> str:
        return f"{self.sqlstate} ({self.message})" if self.sqlstate else "success"


class Client:
    """A session at one node.  It connects when it has a statement and no connection."""

    def __init__(self, machine: SimHost, host: Host, database: str = "defaultdb") -> None:
        self._machine, self.host, self._database = machine, host, database
        self._wire: postgres_client.Client | None = None
        self._key = (0, 0)

    async def ask(self, text: str, copied: bytes = b"") -> Answer:
        """Send statements once.  copied: the data for COPY FROM STDIN."""
        answer = Answer([], [])
        with suppress(OSError, trio.BrokenResourceError):
            if self._wire is None and (refusal := await self._connect()) is not None:
                return refusal
            await self._wire.stream.send_all(postgres_client.query(text))
            while (heard := await self._wire.next()) is not None:
                if heard[0] == ord("Z"):
                    return answer
                if heard[0] == ord("G"):
                    await self._wire.stream.send_all(postgres_client.message(b"d", copied) + postgres_client.COPY_DONE)
                answer = with_message(answer, *heard)
        self.close()
        return answer if answer.sqlstate else answer._replace(sqlstate=CONNECTION_LOST, message="the connection has ended")

    async def run(self, text: str) -> list[Row]:
        """Run statements that may be repeated, until they succeed.  Raises Violation for other errors, and after PATIENCE_S."""
        give_up_at = trio.current_time() + PATIENCE_S
        while (answer := await self.ask(text)).sqlstate:
            if answer.sqlstate not in TRANSIENT or trio.current_time() > give_up_at:
                raise Violation(f"{text!r} at node {self.host.name} ends with {answer}")
            await trio.sleep(0.1)
        return answer.rows

    async def value(self, text: str) -> str | None:
        """Do the same for a query of one value."""
        [(found,)] = await self.run(text)
        return found

    async def cancel(self) -> None:
        """Ask the node to cancel the running statement."""
        with suppress(OSError, trio.BrokenResourceError):
            stream = await self._machine.connect(self.host.address)
            await stream.send_all(struct.pack(">iiII", 16, CANCEL_CODE, *self._key))

    def close(self) -> None:
        """End the session."""
        if self._wire is not None:
            self._wire.stream.close()
            self._wire = None

    async def _connect(self) -> Answer | None:
        """Log in.  Return the error if the node refuses that."""
        self._wire = postgres_client.Client(await self._machine.connect(self.host.address))
        try:
            self._key = await self._wire.open(user="root", database=self._database)
        except postgres_client.RefusedError as error:
            self.close()
            return with_message(Answer([], []), ord("E"), error.data)
        return None


def with_message(answer: Answer, kind: int, data: bytes) -> Answer:
    """Add a message of the node to an answer."""
    match chr(kind):
        case "T":
            answer.rows.clear()
        case "D":
            fields = Fields(data)
            values = [fields.value() for _ in range(fields.count())]
            answer.rows.append(tuple([None if value is None else value.decode() for value in values]))
        case "E" | "N":
            parts = {part[:1]: part[1:].decode() for part in data.split(b"\0") if part}
            if kind == ord("E"):
                return answer._replace(sqlstate=parts[b"C"], message=parts[b"M"])
            answer.notices.append(parts[b"M"])
    return answer


class Cluster:
    """Nodes that behave as PostgreSQL 18.  At first, node `a` leads all ranges and so runs the jobs, and `b` is the operator's gateway."""

    def __init__(self, hosts: Hosts, nursery: trio.Nursery, directory: Path) -> None:
        self.hosts, self.nursery = hosts, nursery
        self.directory = directory
        """For the files of a case."""
        self.nodes: list[Host] = []
        self.struck: Host | None = None
        """The node that the fault has hit."""
        self.gone: list[Host] = []
        """The nodes that a subject has removed for good."""
        self.context = copy_context()
        """For tasks that are neither a node's nor the operator's."""
        self.operator: Client
        """The client whose statements are the operation."""

    async def start(self, count: int) -> None:
        """Start nodes, and wait until all ranges have their replicas."""
        for _ in range(count):
            await self.add_node()
        self.operator = Client(self.hosts.network.host(OPERATOR), self.nodes[1])

        async def is_replicated() -> bool:
            return all(len(desc.voters) == REPLICAS for desc in self.nodes[0].parts.store.descriptors())

        await until(is_replicated)
        await self.operator.run("SELECT 1")

    async def add_node(self) -> Host:
        """Start a further node."""
        number = len(self.nodes)
        name, address = "abcdefgh"[number], Address(f"10.0.0.{number + 1}", 7432)
        host = Host(name, address, locality=(("zone", name),), postgres_version=None if number else "18")
        # The coordinator's decisions must not depend on the real processor.
        host.processor = lambda: ProcessorTimes(0.0, 0.0)
        self.nodes.append(host)
        return await self.hosts.start(host, *self.nodes[: min(number, 1)])

    async def restart(self, host: Host) -> None:
        """Start a node again that has died."""
        await self.hosts.start(host)

    @property
    def members(self) -> list[Host]:
        """The nodes that must serve in the end."""
        return [host for host in self.nodes if not any(host is each for each in self.gone)]

    @property
    def healthy(self) -> Host:
        """A node that the fault has spared."""
        return [host for host in self.members[:REPLICAS] if host is not self.struck][-1]

    @asynccontextmanager
    async def client(self, host: Host | None = None, database: str = "defaultdb") -> AsyncIterator[Client]:
        """Open a session whose statements are no steps; by default at a healthy node."""
        client = Client(self.hosts.network.host(OTHERS), host or self.healthy, database)
        try:
            yield client
        finally:
            client.close()

    async def run(self, *texts: str) -> list[Row]:
        """Run statements at a healthy node as `Client.run` does, and return the rows of the last."""
        async with self.client() as client:
            return [await client.run(text) for text in texts][-1]

    async def wait_for(self, query: str, limit_s: float = 2 * PATIENCE_S) -> None:
        """Wait until a query gives true.  Raises Violation."""
        with trio.move_on_after(limit_s):
            while True:
                # The fault may hit the node while it has the query.
                with trio.move_on_after(5):
                    async with self.client() as client:
                        if (await client.ask(query)).rows == [("t",)]:
                            return
                await trio.sleep(0.5)
        raise Violation(f"{query!r} is not true after {limit_s:g} s")
