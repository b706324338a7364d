"""Backups, clones and dumps: each copy equals the database at its moment, in rows, definitions and rights."""

import contextlib
import subprocess
from collections.abc import Iterator

from dsdb.cli.processes import ProcessCluster
from tests.lives.contents import expect_contents, read_contents
from tests.lives.draw import Draw, kind
from tests.lives.families.past import Moment, timestamp_now
from tests.lives.life import SESSION_START, DifferenceError, Life, command, expect_rows, without_names
from tests.lives.script import Command, call
from tests.lives.servers import DATABASE, connect

COPY = "copied"
"""The database into which copies go."""
NOT_COVERED = "22023"
SCHEMA_CHANGES = r"^(CREATE|ALTER|DROP|TRUNCATE|REFRESH|SELECT \* INTO)"
"""Statements after which moments before the next backup may not be restorable."""
ROLE_CHANGES = r"^DROP ROLE|^(GRANT|REVOKE) (?!.* ON )"
_WITH_ROLES = ("definition", "pg_default_acl", "pg_enum", "table_privileges")


class Chain:
    """The latest full backup and its increments."""

    def __init__(self) -> None:
        self.folder = ""
        self.is_cluster = False
        self.last: Moment | None = None
        """That of the last backup."""
        self.began = 0
        """Place of the full backup in the script."""
        self.between: list[Moment] = []
        """Moments after the full backup."""


def _moment(life: Life) -> Moment:
    return Moment(timestamp_now(life), len(life.script), life.schema(), read_contents(life, life.schema(), life.inspector.ours))


@contextlib.contextmanager
def copy_of(life: Life) -> Iterator[None]:
    """Drop the database COPY afterwards."""
    try:
        yield
    finally:
        life.inspector.ours.run(f"DROP DATABASE IF EXISTS {COPY}")


def _compare_copy(life: Life, moment: Moment, kinds: str) -> None:
    with contextlib.closing(life.servers.connect("psycopg", len(life.script) % 3 + 1, COPY)) as client:
        client.run(SESSION_START)
        # Backups have no roles.  Views read with the present rights of their owners, and a dropped role gets nothing back.
        has_other_roles = life.has_run(ROLE_CHANGES, moment.place)
        found = read_contents(life, moment.schema, client, kinds.replace("v", "") if has_other_roles else kinds)
        if life.has_run("^DROP ROLE", moment.place):
            found = {name: rows for name, rows in found.items() if name not in _WITH_ROLES}
        elif has_other_roles:
            del found["table_privileges"]  # a right is shown as grantable to the present members of the owner
        expect_contents(found, moment.contents)


@kind(3)
def back_up(draw: Draw) -> Iterator[Command]:
    chain = draw.life.memory(Chain)
    if chain.last is None or draw.chance(0.15):
        yield call("backup", "CLUSTER") if len(draw.life.script) % 2 else call("backup")
    elif draw.chance(0.5):
        yield call("moment")
        return
    else:
        yield call("increment")
    if draw.chance(0.6):
        yield call("restore_moment" if chain.between else "restore")


@kind()
def restore_earlier(draw: Draw) -> Iterator[Command]:
    chain = draw.life.memory(Chain)
    if chain.between:
        yield call("increment")
        yield call("restore_moment")
    elif chain.last:
        yield call("restore_cluster" if chain.is_cluster else "restore")


@command
def backup(life: Life, subject: str = "") -> None:
    chain, folder = life.memory(Chain), str(life.directory / f"backup{len(life.script)}")
    life.ask(f"BACKUP {subject} INTO '{folder}'")
    chain.is_cluster = subject == "CLUSTER"
    chain.folder, chain.began, chain.between, chain.last = folder, len(life.script), [], _moment(life)


@command
def increment(life: Life) -> str | None:
    chain = life.memory(Chain)
    if chain.last is None:
        return "skipped"
    life.ask(f"BACKUP INTO '{chain.folder}' INCREMENTAL")
    chain.last = _moment(life)
    return None


@command
def moment(life: Life) -> None:
    """Remember the database, for `restore_moment` after the next increment."""
    life.memory(Chain).between.append(_moment(life))


@command
def restore(life: Life) -> str | None:
    """Check and restore the last backup."""
    chain = life.memory(Chain)
    if chain.last is None:
        return "skipped"
    life.ask(f"CHECK BACKUP '{chain.folder}'")
    with copy_of(life):
        answer = life.ask(f"RESTORE DATABASE {DATABASE} FROM '{chain.folder}' INTO {COPY}", or_else=_for_dropped_roles(life, chain.last))
        if not answer.sqlstate:
            _compare_copy(life, chain.last, "rvmS")
    return answer.sqlstate


@command
def restore_cluster(life: Life) -> str | None:
    """Restore the last backup into a new node.  It has the roles of that moment, so the copy has no excuse for a difference."""
    chain = life.memory(Chain)
    if chain.last is None or not chain.is_cluster:
        return "skipped"
    directory, launcher = life.directory / f"restored{len(life.script)}", life.servers.launcher
    with contextlib.closing(ProcessCluster(directory, nodes=1, launcher=launcher)) as restored:
        with contextlib.closing(connect(restored.nodes[0].address, "psycopg", "defaultdb")) as client:
            life.ask(f"RESTORE CLUSTER FROM '{chain.folder}'", client)
        with contextlib.closing(connect(restored.nodes[0].address, "psycopg")) as client:
            client.run(SESSION_START)
            expect_contents(read_contents(life, chain.last.schema, client), chain.last.contents)
    return None


def _for_dropped_roles(life: Life, moment: Moment) -> list[str]:
    """Return the SQLSTATE with which a restore may refuse a policy whose role is gone."""
    return ["42704"] if life.has_run("^DROP ROLE", moment.place) else []


@command
def restore_moment(life: Life) -> str | None:
    """Restore the oldest remembered moment, and forget it."""
    chain = life.memory(Chain)
    if chain.last is None or not chain.between or chain.between[0].place > chain.last.place:
        return "skipped"
    wanted = chain.between.pop(0)
    with copy_of(life):
        allowed = [NOT_COVERED] if life.has_run(SCHEMA_CHANGES, chain.began) else []
        allowed += _for_dropped_roles(life, wanted)
        text = f"RESTORE DATABASE {DATABASE} FROM '{chain.folder}' AS OF SYSTEM TIME {wanted.timestamp} INTO {COPY}"
        answer = life.ask(text, or_else=allowed)
        if not answer.sqlstate:
            # Sequences are not transactional, so they have no state at a past moment.
            _compare_copy(life, wanted, "rvm")
    return answer.sqlstate


@kind(2)
def clone_database(draw: Draw) -> Command:
    return call("clone_moment" if draw.life.memory(Chain).last and draw.chance(0.4) else "clone")


@command
def clone(life: Life) -> None:
    """Create a database with this one as its template."""
    _compare_clone(life, _moment(life), "", "rvmS")


@command
def clone_moment(life: Life) -> str | None:
    """Clone the database as it was at the last backup."""
    last = life.memory(Chain).last
    return "skipped" if last is None else _compare_clone(life, last, f" AS OF SYSTEM TIME {last.timestamp}", "rvm")


def _compare_clone(life: Life, moment: Moment, as_of: str, kinds: str) -> str | None:
    with copy_of(life):
        answer = life.ask(f"CREATE DATABASE {COPY} TEMPLATE {DATABASE}{as_of}", or_else=_for_dropped_roles(life, moment))
        if not answer.sqlstate:
            _compare_copy(life, moment, kinds)
            with contextlib.closing(life.servers.connect("psycopg", 1, COPY)) as client:
                client.run(SESSION_START)
                found = life.ask("SHOW CONSISTENCY FROM INDEXES", client).rows
                expect_rows("the clone has wrong index entries", COPY, found, [])
    return answer.sqlstate


@kind()
def dump_and_load(draw: Draw) -> Command:
    return call("dump", draw.one("parquet", "parquet", "csv", "jsonl", "arrow"))


@command
def dump(life: Life, file_format: str) -> None:
    """Dump the database and load the dump, by the commands of the nodes' version."""
    folder, address = str(life.directory / f"dump{len(life.script)}"), life.servers.cluster.nodes[len(life.script) % 3].address
    _run_dsdb(life, "dump", folder, "--format", file_format, "--url", f"dsdb://{address}/{DATABASE}")
    with copy_of(life):
        life.ask(f"CREATE DATABASE {COPY} {life.servers.locale}")
        _run_dsdb(life, "import", "--dump", folder, "--url", f"dsdb://{address}/{COPY}")
        # As with pg_dump, materialized views are computed anew, and views may read them.
        _compare_copy(life, _without_failing_refreshes(life, _moment(life)), "rS" if life.schema().of_kind("m") else "rvS")


def _without_failing_refreshes(life: Life, moment: Moment) -> Moment:
    """Return a moment in which the materialized views that PostgreSQL cannot refresh are empty, as they are after a load."""
    postgres, kept = life.inspector.theirs, []
    postgres.run("BEGIN")
    for row in moment.contents["definition"]:
        if row[-1].startswith("REFRESH") and postgres.run(f"SAVEPOINT s; {row[-1]}").sqlstate:
            postgres.run(f"ROLLBACK TO s; {row[-1]} WITH NO DATA")
        else:
            kept.append(row)
    postgres.run("ROLLBACK")
    return moment._replace(contents={**moment.contents, "definition": tuple(kept)})


def _run_dsdb(life: Life, *arguments: str) -> None:
    done = subprocess.run([*life.servers.python, "-m", "dsdb.cli", *arguments], capture_output=True, text=True, check=False)
    if done.returncode:
        raise DifferenceError(f"dsdb {arguments[0]} fails: {without_names(done.stderr.strip())}", done.stderr[-1000:])
