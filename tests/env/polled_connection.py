"""Runs a test with a poller and a TCP connection, and counts the steps of its tasks."""

import trio

from dsdb.env import Address, TcpNetwork
from dsdb.env.poller import current_poller, install_poller


class Steps(trio.abc.Instrument):
    def __init__(self):
        self.count = 0

    def before_task_step(self, task):
        self.count += 1


def run(body):
    """Run `body(near, far, nursery)` with a poller and both ends of a TCP connection."""

    async def main():
        assert install_poller() is not None, "this version of trio has moved a private attribute, so nodes are slower"
        network = TcpNetwork()
        listener = await network.listen(Address("127.0.0.1", 0))
        with trio.fail_after(20):
            async with await network.connect(listener.address) as near, await listener.accept() as far, trio.open_nursery() as nursery:
                await listener.aclose()
                await body(near, far, nursery)
                nursery.cancel_scope.cancel()
        assert not current_poller().watches

    trio.run(main)
