"""LISTEN and NOTIFY: a listener on any node hears what its twin on PostgreSQL hears."""

import contextlib

from tests.lives.clients import DRIVERS
from tests.lives.draw import Draw, kind
from tests.lives.life import DifferenceError, Life, Session, command
from tests.lives.script import Command, call
from tests.lives.servers import NODES

PATIENCE_S = 10.0
_STATEMENTS = (
    *("NOTIFY news", "NOTIFY news, 'a'", "NOTIFY \"News\", 'b'", "NOTIFY other, 'c'", "SELECT pg_notify('News', NULL)"),
    "SELECT pg_notify('news', (i % 3)::text) FROM generate_series(1, 5) AS g(i)",
    *("BEGIN", "BEGIN READ ONLY", "SAVEPOINT n", "ROLLBACK TO n", "COMMIT", "ROLLBACK", "CREATE TEMP TABLE IF NOT EXISTS notified (a INT)"),
)


@kind(2)
def notify(draw: Draw) -> Command:
    statements = ";".join([draw.pick(_STATEMENTS) for _ in range(8)])
    return call("notifications", draw.pick(DRIVERS), draw.random.randint(1, NODES), draw.random.randint(1, NODES), statements)


@command
def notifications(life: Life, driver: str, listening_node: str, sending_node: str, statements: str) -> str | None:
    """Run statements in a new session, and compare what another new one hears."""
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(contextlib.closing(Session(life.servers, driver, int(listening_node))))
        sender = stack.enter_context(contextlib.closing(Session(life.servers, driver, int(sending_node))))
        if life.ask("LISTEN news", listener.ours, or_else=("0A000",)).sqlstate:
            return "skipped"  # a released version
        heard = []
        for hearing, sending in ((listener.ours, sender.ours), (listener.theirs, sender.theirs)):
            hearing.run("LISTEN news")
            hearing.run('LISTEN "News"')
            for statement in (*statements.split(";"), "COMMIT", "NOTIFY news, 'end'"):
                sending.run(statement)
            found: list[tuple[str, str]] = []
            with contextlib.closing(hearing.connection.notifies(timeout=PATIENCE_S)) as notifies:
                for each in notifies:
                    found.append((each.channel, each.payload))
                    if each.payload == "end":
                        break
            heard.append(found)
    if heard[0] != heard[1]:
        raise DifferenceError("other notifications", f"found:    {heard[0]}\nexpected: {heard[1]}")
    return None
