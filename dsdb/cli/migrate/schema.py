"""Reads schemas with pg_dump, and notices when those of the two servers no longer agree.

dsdb spells a few definitions otherwise than PostgreSQL, mostly views.  So the first comparison, right after the load, records which
statements differ.  Later ones report only further differences: a change that was made on both servers passes.
"""

import os
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from itertools import groupby

from dsdb.cli.migrate.migration import Migration, digest
from dsdb.cli.migrate.servers import DSDB_VERSION, OWN_NAME, OWN_SCHEMAS, MigrationError, Server
from dsdb.postgres_client.connections import conninfo_of
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.text.scanner import statement_spans

_OPTIONS = (
    "--schema-only",
    "--no-blobs",
    "--no-publications",
    "--no-subscriptions",
    "--encoding=UTF8",
    "--no-password",
)
_RESTRICT = re.compile(r"^\\restrict (\w+)$", re.MULTILINE)
"""A command for psql, which the dump ends with `\\unrestrict` and the same key."""
_OF_MIGRATION = re.compile(rf"(?:SCHEMA|FUNCTION|TRIGGER) {OWN_SCHEMAS}(?:_start|_end)?\b")
_OF_SESSION = re.compile(r"SET |SELECT pg_catalog\.set_config")
_OF_RIGHTS = re.compile(r"GRANT |REVOKE |ALTER DEFAULT PRIVILEGES |(?:RE)?SET SESSION AUTHORIZATION")
"""Rights are compared and carried together with the roles."""
_NAMED_NOT_NULL = re.compile(r""" CONSTRAINT (?:(?:"[^"]*")+|[^\s"]+)(?= NOT NULL)|('[^']*'|"[^"]*")""")
"""The name of a NOT NULL, or else a literal or quoted name."""
_SHOWN_CHARS_MAX = 160
_SHOWN_DIFFERENCES_MAX = 10


def find_pg_dump(server: Server) -> str:
    """Return the path of the first pg_dump on PATH that can read a server, and dsdb too.  Raises MigrationError."""
    needed, name = max((server.version, server.name), (DSDB_VERSION, "dsdb, which reports version"))
    hint = f"Install PostgreSQL's client programs, version {needed} or later, and put them on PATH."
    too_old = []
    for program in filter(None, (shutil.which("pg_dump", path=folder) for folder in os.get_exec_path())):
        said = subprocess.run([program, "--version"], capture_output=True, text=True, check=False).stdout
        if (found := re.search(r"\) (\d+)", said)) and int(found[1]) >= needed:
            return program
        too_old.append(f"{program} is too old for {name} {needed}: it is {said.strip() or 'unknown'}")
    raise MigrationError(too_old[0] if too_old else "pg_dump was not found; it reads the schema", hint=hint)


def dump_schema(server: Server) -> list[str]:
    """Return the statements that create a database's schema, without the objects of migrations.  Raises MigrationError."""
    program = find_pg_dump(server)
    # Other users of the machine can read arguments, but not the environment.
    environment = os.environ | {"PGPASSWORD": server.parameters.get("password", ""), "PGAPPNAME": OWN_NAME}
    # pg_dump turns off only the timeouts that it expects of the server's version.
    timeouts = server.column("SELECT name FROM pg_settings WHERE name IN ('idle_session_timeout', 'transaction_timeout')")
    # It prints times and bytes by the session's settings, which the servers may not have or follow alike.
    settings = ["-c timezone=UTC -c bytea_output=hex -c standard_conforming_strings=on", *[f"-c {name}=0" for name in timeouts]]
    options = " ".join([server.parameters.get("options", os.environ.get("PGOPTIONS", "")), *settings])
    conninfo = conninfo_of(server.conninfo(without=("password", "sslpassword", "target_session_attrs")), options=options.strip())
    done = subprocess.run([program, *_OPTIONS, "--dbname", conninfo], env=environment, capture_output=True, check=False)
    if done.returncode:
        raise MigrationError(f"pg_dump could not read {server}: {server.hidden(done.stderr.decode(errors='replace').strip())}")
    text = done.stdout.decode()
    if restricted := _RESTRICT.search(text):
        text = text.replace(restricted[0], "", 1).replace(f"\\unrestrict {restricted[1]}", "")
    return [text[start:end] for start, end in statement_spans(text) if not _OF_MIGRATION.search(text, start, end)]


def shown(statement: str) -> str:
    """Return the beginning of a statement in one line, without passwords."""
    text = " ".join(without_passwords(statement).split())
    return text if len(text) <= _SHOWN_CHARS_MAX else f"{text[:_SHOWN_CHARS_MAX]} ..."


def schema_digest(statements: Sequence[str]) -> str:
    """Return a hash of a dump."""
    return digest("\n".join(statements))


def compare_schemas(migration: Migration, *, accept: bool = False, is_recorded: bool = True) -> list[str]:
    """Check that the schemas agree, and return the leader's statements.  Raises MigrationError.

    accept: take the present differences as intended.  is_recorded: False leaves the state as it is.
    """
    dumps = {server.name: dump_schema(server) for server in (migration.source, migration.target)}
    differences = differences_of({name: [one for one in dump if not migration.is_skipped(one)] for name, dump in dumps.items()})
    known = migration.state.known_differences
    is_as_loaded = known is None and schema_digest(dumps[migration.source.name]) == migration.state.loaded_schema
    if not accept and not is_as_loaded:
        # Earlier versions have recorded differences of rights too.
        rights = {f"{name[0]}{digest(one)}" for name, dump in dumps.items() for one in dump if _OF_RIGHTS.match(one)}
        _refuse_new(differences, [key for key in known or () if key not in rights])
    if is_recorded and tuple(differences) != known:
        migration.save(known_differences=tuple(differences))
    return dumps[migration.leader.name]


def differences_of(dumps: Mapping[str, Sequence[str]]) -> dict[str, str]:
    """Describe the statements that only one of two servers has, tables first.  A key is the server's first letter and a digest."""
    here, there = ({_comparable(one) for one in dump if not (_OF_SESSION.match(one) or _OF_RIGHTS.match(one))} for dump in dumps.values())
    found: list[tuple[bool, str, str, str]] = []
    for name, own, others in zip(dumps, (here - there, there - here), (there - here, here - there)):
        by_first_line = {other.partition("\n")[0]: other for other in sorted(others)}
        for one in own:
            text = shown(_without_common_lines(one, by_first_line.get(one.partition("\n")[0], "")))
            found.append((not one.startswith("CREATE TABLE"), one, f"{name[0]}{digest(one)}", f"only {name} has: {text}"))
    return {key: text for _, _, key, text in sorted(found)}


def _comparable(statement: str) -> str:
    """Leave out the names of NOT NULL, which only a server of version 18 dumps: the other one may be older."""
    is_table = statement.startswith(("CREATE TABLE", "CREATE UNLOGGED TABLE", "CREATE DOMAIN"))
    return _NAMED_NOT_NULL.sub(lambda found: found[1] or "", statement) if is_table else statement


def _without_common_lines(statement: str, other: str) -> str:
    """Shorten a statement to its first line, and the lines that the other server's lacks."""
    (first, *rest), common = statement.split("\n"), {line.rstrip(",") for line in other.splitlines()}
    runs = groupby(rest, lambda line: line.rstrip(",") in common)
    return "\n".join([first, *("..." if is_common else "\n".join(lines) for is_common, lines in runs)])


def _refuse_new(differences: dict[str, str], known: Sequence[str]) -> None:
    """Raise MigrationError for new differences, and for a known one that only one server has dropped."""
    new = [text for key, text in differences.items() if key not in known]
    sides_of_dropped = [key[0] for key in known if key not in differences]
    is_one_sided = bool(differences) and 2 * sides_of_dropped.count("P") != len(sides_of_dropped)
    if new or is_one_sided:
        lines = new or list(differences.values())
        more = [f"and {len(lines) - _SHOWN_DIFFERENCES_MAX} more"] if len(lines) > _SHOWN_DIFFERENCES_MAX else []
        raise MigrationError(
            "\n  ".join(["the schema has changed, and logical replication does not carry that:", *lines[:_SHOWN_DIFFERENCES_MAX], *more]),
            hint="Run the same DDL on the other server, as the same role and after SET default_transaction_read_only = off, and run "
            "this again. If that DDL has stored another constant on each, as DEFAULT 'now()' does, set the same default on both, and use "
            "--copy-again TABLE. If the difference is intended, add --accept-schema.",
        )
