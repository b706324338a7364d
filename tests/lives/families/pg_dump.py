"""pg_dump: the database of dsdb, and that of PostgreSQL after a way through dsdb, arrive in PostgreSQL as PostgreSQL's own does."""

import functools
import re

from psycopg.conninfo import make_conninfo

from tests.differential.pg_dump import ToolError, Tools, entries, installed_tools, new_database
from tests.lives.draw import Draw, kind
from tests.lives.families.backups import COPY, copy_of
from tests.lives.life import DifferenceError, Life, command, without_names
from tests.lives.script import Command, call
from tests.lives.servers import DATABASE

_SETTING = "-c app.shop=1"
"""As in SESSION_START."""
_versions = functools.cache(installed_tools)


@kind(2)
def move_by_pg_dump(draw: Draw) -> Command:
    return call("pg_dump", draw.one("out", "through"), draw.one("", "", "--inserts", "--column-inserts"))


@command
def pg_dump(life: Life, way: str, option: str) -> str | None:
    """Dump the database of dsdb (`out`), or load that of PostgreSQL into dsdb and dump it there (`through`)."""
    tools, options = _versions()[len(life.script) % len(_versions())], option.split()
    theirs = tools.dump(make_conninfo(life.servers.postgres, dbname=DATABASE, user="root"), *options)
    try:
        expected = _arrived(life, theirs)
    except ToolError:
        return "unloadable"  # such as rows that no longer satisfy a CHECK, or a materialized view that cannot be refreshed
    try:
        found = _arrived(life, tools.dump(_ours(life, DATABASE), *options) if way == "out" else _through(life, tools, theirs, options))
    except ToolError as error:
        message = re.sub(r"^.*?(ERROR: +|error: )", "", str(error), flags=re.DOTALL)
        raise DifferenceError(f"{way} fails: {without_names(message)}", str(error)) from error
    for heading in dict.fromkeys((*expected, *found)):
        sort = heading.partition("; Type: ")[2].partition(";")[0]
        # The sequences of both databases may stand elsewhere (see `known`).
        if found.get(heading) != expected.get(heading) and (way, sort) != ("out", "SEQUENCE SET"):
            raise DifferenceError(
                f"{way} gives another {sort}", f"{heading}\nfound:    {found.get(heading)}\nexpected: {expected.get(heading)}"
            )
    return None


def _ours(life: Life, database: str) -> str:
    address = life.servers.cluster.nodes[len(life.script) % 3].address
    return make_conninfo(f"postgresql://root@{address}/{database}", options=_SETTING)


def _through(life: Life, tools: Tools, script: str, options: list[str]) -> str:
    with copy_of(life):
        life.ask(f"CREATE DATABASE {COPY} {life.servers.locale}")
        tools.load(_ours(life, COPY), script, *["-1"] * (len(life.script) % 2))
        return tools.dump(_ours(life, COPY), *options)


def _arrived(life: Life, script: str) -> dict[str, str]:
    """Load a dump into PostgreSQL, and return the entries of that database."""
    server = make_conninfo(life.servers.postgres, user="root", options=_SETTING)
    tools, target = _versions()[0], new_database(server, COPY, life.servers.locale)
    try:
        tools.load(target, script)
        return entries(tools.dump(target))
    finally:
        life.inspector.theirs.run(f"DROP DATABASE {COPY} WITH (FORCE)")
