"""A node and a client with cached plans, for tests of statements that run without trio's scheduler."""

from contextlib import asynccontextmanager

import trio.testing

from dsdb.driver.adapt import dump_parameters
from dsdb.env import Address
from dsdb.env.pending import Pending
from dsdb.env.poller import install_poller
from dsdb.kv.requests import CommitRequest, ReadRequest
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.protocol.frames import SQL_MAGIC
from dsdb.protocol.messages import ErrorMessage, Execute, Hello, Ping
from tests.session.native_client import Client

READ, INSERT = "SELECT v FROM t WHERE id = $1", "INSERT INTO t VALUES ($1, $2)"


def is_session(task):
    return task.name.endswith("_serve_session")


class Scene:
    """A node with a table, and a client whose READ and INSERT have cached plans."""

    def __init__(self, node, client):
        self.node, self.parts, self.client, self.stream = node, node.parts, client, 0

    def message(self, sql, *values, **options):
        self.stream += 1
        types, dumped = dump_parameters(values)
        return Execute(stream=self.stream, sql=sql, types=types, values=dumped, **options)

    async def hear(self):
        """Return the rows of the next answer, its tag if it has none, or its SQLSTATE."""
        answer = await self.client.hear()
        return answer.sqlstate if isinstance(answer, ErrorMessage) else answer.rows or answer.tag

    async def ask(self, sql, *values, **options):
        await self.client.say(self.message(sql, *values, **options))
        return await self.hear()

    async def hold(self, message, kind=ReadRequest | CommitRequest):
        """Send a statement, and hold its reply back.  Return a function that delivers the reply, or an error."""
        store, held, gate = self.parts.store, Pending(), Pending()
        try_start = store.try_start

        def start(request):
            if not (isinstance(request, kind) and trio.lowlevel.in_trio_task() and is_session(trio.lowlevel.current_task())):
                return try_start(request)
            store.try_start = try_start
            del store.local_reads.read
            held.settle(request)
            return gate

        await self.wait_asleep()
        store.try_start, store.local_reads.read = start, lambda *_: None
        await self.client.say(message)
        reply = await store.serve(await held.wait())
        return lambda error=None: gate.settle(reply) if error is None else gate.reject(error)

    async def wait_asleep(self):
        """Wait until the session's task reads.  After a slow statement a watcher does, until the next message."""
        await self.client.say(Ping())
        await self.client.hear()
        await trio.testing.wait_all_tasks_blocked()

    async def wait_idle(self):
        while self.parts.sessions.statistics().running or self.parts.leases._users:  # noqa: ASYNC110 (no event to wait for)
            await trio.sleep(0.001)


@asynccontextmanager
async def opened():
    install_poller()
    node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0), http=None))
    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            async with await trio.open_tcp_stream(*node.address) as stream:
                scene = Scene(node, Client(stream))
                await stream.send_all(SQL_MAGIC)
                await scene.client.say(Hello(user="root", database="defaultdb"))
                await scene.client.hear()
                await scene.ask("CREATE TABLE t (id INT PRIMARY KEY, v TEXT)")
                assert await scene.ask(INSERT, 1, "one") == "INSERT 0 1"
                assert await scene.ask(READ, 1) == [("one",)]
                yield scene
                await scene.wait_idle()
            node.stop()


def in_scene(test):
    def run():
        async def main():
            async with opened() as scene:
                await test(scene)

        trio.run(main)

    run.__name__ = test.__name__
    return run


class SessionSteps(trio.abc.Instrument):
    count = 0

    def before_task_step(self, task):
        self.count += is_session(task)
