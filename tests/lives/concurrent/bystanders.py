"""The clients that only watch or tidy up: a long reader, a reader of partitions, dumps and backups, changefeeds, and drops of other tables.

Only partitions may be refused because of a migration.  Each snapshot or copy must agree with the ledger and with its own constraints.
"""

import contextlib
import itertools
import random
import subprocess
import threading
import time
from pathlib import Path

from psycopg.conninfo import make_conninfo

import dsdb
from tests.differential.pg_dump import ToolError, installed_tools, new_database
from tests.lives.clients import Answer, Client, PsycopgClient
from tests.lives.concurrent.ledger import Item, Span
from tests.lives.concurrent.life import ITEMS, FaultError, Life, Snapshot, noted_in, since
from tests.lives.families.feeds import CATCH_UP_S, Receiver
from tests.lives.servers import DATABASE

COPY = "copied"


def read_for_long(life: Life) -> None:
    """Read all rows by single statements, and twice in transactions that outlast migrations."""
    chance = life.random("reader")
    while not life.is_over.wait(chance.uniform(0.2, 1)):
        with life.connect(chance.randrange(9), chance.choice(("native", "binary"))) as client:
            life.spoil(life.faults_of(life.read_rows(client)), "a query")
            life.ask(client, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
            # PostgreSQL shows a table as empty if it was rewritten after the snapshot, so the lock must come first.
            if life.is_on_postgres and client.run("LOCK items, events IN ACCESS SHARE MODE").sqlstate:
                continue
            began = time.monotonic()
            first = life.read_rows(client)
            life.spoil(life.faults_of(first._replace(span=since(began))), "the long reader")
            life.is_over.wait(chance.uniform(0, 0.5 if life.is_on_postgres else 6))
            if life.read_rows(client)[:2] != first[:2]:
                raise FaultError("the long reader's rows have changed", "")
            life.ask(client, "COMMIT")
            life.counts["long reader"]["ok"] += 1


def read_partitions(life: Life) -> None:
    """Divide a scan, and read its partitions later on any nodes.  Together they must be the snapshot of the dividing statement."""
    chance = life.random("partitions")
    while not life.is_over.wait(chance.uniform(0.5, 2)):
        began, rows = time.monotonic(), []
        try:
            with life.connect(chance.randrange(9)) as client:
                partitions, _ = client.connection.cursor().adbc_execute_partitions(ITEMS, partitions=chance.choice((None, 2, 3)))
            span = since(began)
            for partition in partitions:
                life.is_over.wait(chance.uniform(0, 0.3))
                with life.connect(chance.randrange(9)) as client:
                    rows += client.connection.cursor().adbc_read_partition(partition).fetchall()
        except dsdb.DatabaseError as error:
            is_migrating = any(entry.overlaps(since(began)) for entry in life.ledger.journals[0].entries)
            answer = Answer(sqlstate=error.sqlstate, message=str(error))
            life.judge("the reader of partitions", ITEMS, answer, since(began), ["55000"] * is_migrating)
            life.counts["partitions"][error.sqlstate] += 1
            continue
        items = {row[0]: Item(*row[1:5]) for row in rows}
        if [row[0] for row in rows] != sorted(items):
            raise FaultError("partitions repeat a key or are out of order", str([row[0] for row in rows]))
        life.spoil(life.ledger.item_faults(items, span), "partitions")
        life.counts["partitions"]["ok"] += 1


def drop_other_tables(life: Life) -> None:
    """Create, fill and drop tables that nobody else uses, also in another database."""
    chance = life.random("drops")
    while not life.is_over.wait(chance.uniform(1, 4)):
        database = chance.choice((DATABASE, "postgres" if life.is_on_postgres else "defaultdb"))
        with life.connect(chance.randrange(9), "psycopg", database) as client:
            # Also in PostgreSQL, pg_dump fails if a table that it has listed is dropped before it is locked.
            is_temporary = chance.random() < 0.5 or database == DATABASE
            life.ask(client, f"CREATE {'TEMP ' * is_temporary}TABLE scratch AS SELECT generate_series(1, 20) AS id")
            life.ask(client, "DROP TABLE scratch")
            life.counts["drop of another table"]["ok"] += 1


def make_copies(life: Life, folder: Path) -> None:
    """Take dumps and backups, load each, and check the copy."""
    chance = life.random("copies")
    kinds = [_pg_dump] if life.is_on_postgres else chance.sample([_pg_dump, _backup, _dsdb_dump], 3)
    for number, copy in enumerate(itertools.cycle(kinds)):
        if life.is_over.wait(chance.uniform(0.5, 3)):
            return
        life.counts[copy.__name__.strip("_")][copy(life, chance, folder / str(number))] += 1


def _check_copy(life: Life, client: Client, span: Span, name: str) -> None:
    for title, detail in itertools.islice(life.faults_of(life.read_rows(client)._replace(span=span), life.read_shape(client)), 1):
        raise FaultError(f"in {name}, {title}", detail)


def _address(life: Life, chance: random.Random) -> str:
    return chance.choice(life.servers.cluster.nodes).address


def _pg_dump(life: Life, chance: random.Random, folder: Path) -> str:
    tools, server = installed_tools()[0], make_conninfo(life.servers.postgres, user="root")
    source = make_conninfo(server, dbname=DATABASE) if life.is_on_postgres else f"postgresql://root@{_address(life, chance)}/{DATABASE}"
    try:
        with noted_in(life.dumps):
            script = tools.dump(source)
        tools.load(new_database(server, COPY), script)
        with contextlib.closing(PsycopgClient(server, COPY, "binary")) as client:
            _check_copy(life, client, life.dumps[-1], "pg_dump's copy")
    except (ToolError, FaultError) as error:
        # PostgreSQL's pg_dump takes its snapshot before its locks, so a migration that commits in between can spoil the dump.
        # In both databases, its locks can deadlock with those of a migration of several tables.
        may_fail = life.is_on_postgres or "deadlock detected" in str(error)
        if may_fail and any(entry.overlaps(life.dumps[-1]) for entry in life.ledger.journals[0].entries):
            return "spoilt by a migration"
        life.report(*(error.args if isinstance(error, FaultError) else ("pg_dump or the load of its dump fails", str(error))))
        return "failed"
    return "ok"


def _backup(life: Life, chance: random.Random, folder: Path) -> str:
    with life.connect(chance.randrange(9)) as client:
        for option in ("", "INCREMENTAL")[: chance.randint(1, 2)]:
            began = time.monotonic()
            life.ask(client, f"BACKUP INTO '{folder}' {option}")
        span = since(began)
        life.ask(client, f"RESTORE DATABASE {DATABASE} FROM '{folder}' INTO {COPY}")
        _check_and_drop_copy(life, client, span, "a restored backup")
    return "ok"


def _dsdb_dump(life: Life, chance: random.Random, folder: Path) -> str:
    began = time.monotonic()
    _run_dsdb(life, "dump", str(folder), "--url", f"dsdb://{_address(life, chance)}/{DATABASE}")
    span = since(began)
    with life.connect(chance.randrange(9)) as client:
        life.ask(client, f"CREATE DATABASE {COPY}")
        _run_dsdb(life, "import", "--dump", str(folder), "--url", f"dsdb://{_address(life, chance)}/{COPY}")
        _check_and_drop_copy(life, client, span, "a loaded dump")
    return "ok"


def _check_and_drop_copy(life: Life, client: Client, span: Span, name: str) -> None:
    with life.connect(0, database=COPY) as copy:
        _check_copy(life, copy, span, name)
    life.ask(client, f"DROP DATABASE {COPY}")


def _run_dsdb(life: Life, *arguments: str) -> None:
    done = subprocess.run([*life.servers.python, "-m", "dsdb.cli", *arguments], capture_output=True, text=True, check=False)
    if done.returncode:
        raise FaultError(f"dsdb {arguments[0]} fails", done.stderr[-1000:])


def _item_of(change: dict) -> Item:
    n = change.get("n")  # absent if the feed sent the row while that column was moved away
    return Item(n and int(n), change["code"], change["owner"], change["note"])


class Feeds:
    """A changefeed of each table, into receivers that build copies."""

    def __init__(self, life: Life, client: Client) -> None:
        self._life, self._client = life, client
        self._receivers: dict[str, Receiver] = {}

    def follow(self, table: str) -> None:
        """Begin the feed of a table, or begin it anew because the table was replaced."""
        self._end(table)
        self._receivers[table] = receiver = Receiver(None, 0, refusals=0)
        threading.Thread(target=receiver.serve_forever, args=(0.1,), daemon=True).start()
        self._life.ask(self._client, f"CREATE CHANGEFEED of_{table} FOR TABLE {table} INTO 'http://127.0.0.1:{receiver.server_port}/'")

    def check(self) -> None:
        """Wait until the copies have all acknowledged writes.  All writers must have ended."""
        began = time.monotonic()
        while True:
            items = {key: _item_of(change) for key, change in self._copy("items").items()}
            fault = next(self._life.faults_of(Snapshot(items, set(self._copy("events")), since(began))), None)
            if fault is None:
                self._life.counts["changefeeds"]["ok"] += 1
                return
            if time.monotonic() > began + CATCH_UP_S:
                jobs = self._life.ask(self._client, "SELECT what, state, why FROM system.jobs WHERE kind = 'changefeed'").rows
                raise FaultError(f"in a changefeed's copy, {fault[0]}", f"{fault[1]}\n{jobs}")
            time.sleep(0.3)

    def close(self) -> None:
        for table in list(self._receivers):
            self._end(table)

    def _copy(self, table: str) -> dict[int, dict]:
        last = {change["id"]: change for change in list(self._receivers[table].changes)}
        return {key: change for key, change in last.items() if change["_change"] != "delete"}

    def _end(self, table: str) -> None:
        if receiver := self._receivers.pop(table, None):
            self._client.run(f"DROP CHANGEFEED of_{table}")
            receiver.shutdown()
            receiver.server_close()
