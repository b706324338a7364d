"""One database on its move: the user, who does only what `dsdb migrate` tells, and the comparisons after a switch."""

import contextlib
import os
import random
import re
import shlex
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import psycopg
from psycopg.conninfo import make_conninfo

from tests.differential.postgres import find_programs
from tests.migrate.databases import PATIENCE_S, conninfo_of, migrate_command, run
from tests.migrate.lives.servers import Servers
from tests.migrate.lives.writer import Writer

DELIVERY_S = 90.0
"""Time for a follower to become equal."""
REFUSALS_MAX = 8
PASSWORD = "correct horse"
SESSION = """SELECT set_config(name, '0', false) FROM pg_settings WHERE name ~ '^(statement|lock|transaction|idle_\\w*session)_timeout';
    SET datestyle = ISO; SET timezone = UTC; SET bytea_output = hex; SET extra_float_digits = 1; SET search_path = public;
    SET default_transaction_isolation = 'read committed'"""
"""Undoes the odd settings of a database."""
_NEXT_STEP = re.compile(r"^(?:PROBLEM: .*\n| +Also: .*\n| +Next:|HINT:) +(.*)", re.MULTILINE)
_STATEMENT = re.compile(r"\b[Rr]un (ALTER (?:TABLE|FUNCTION|DOMAIN) .*?)\.(?: |$)")


class FaultError(Exception):
    """A life has found a fault."""


class Life:
    """A database, its roles, and both servers.  All names of the life begin with `name`."""

    def __init__(
        self, servers: Servers, programs: Path, seed: int, *, has_tls: bool, pause_limit_s: float, say: Callable[[str], None]
    ) -> None:
        self.postgres, self.cluster = servers.postgres(programs), servers.cluster(has_tls=has_tls)
        self.name, self.owner, self.rng, self.say = f"m{seed}", f"m{seed}_owner", random.Random(seed), say
        self.version = int(run(self.postgres.conninfo, "SHOW server_version_num")[0][0]) // 10_000
        self.source = make_conninfo(self.postgres.conninfo, dbname=self.name, client_encoding="UTF8")
        self.target = make_conninfo(conninfo_of(self.cluster, self.name), **self._certificates(self.cluster.certs_dir))
        self.tables: dict[str, int] = {}
        """Those that the application writes, each with the lowest id for new rows."""
        self.still_tables: list[str] = []
        self.owed: list[str] = []
        """DDL that only the leader has run."""
        self.announced = ""
        """What the check has said before the move."""
        self.has_begun = self.dsdb_leads = self.is_over = False
        self.writer: Writer | None = None
        self._pause_limit_s, self._path = pause_limit_s, [str(programs), os.environ["PATH"]]
        self._options = [] if self.cluster.certs_dir is None else ["--certs-dir", str(self.cluster.certs_dir)]

    @staticmethod
    def _certificates(folder: Path | None) -> dict[str, str]:
        files = {"sslrootcert": "ca.crt", "sslcert": "client.root.crt", "sslkey": "client.root.key"}
        return {} if folder is None else {"sslmode": "verify-full"} | {name: str(folder / file) for name, file in files.items()}

    @property
    def leader(self) -> str:
        return self.target if self.dsdb_leads else self.source

    @property
    def follower(self) -> str:
        return self.source if self.dsdb_leads else self.target

    def sql(self, server: str, text: str, *, role: str = "NONE") -> list[tuple[Any, ...]]:
        """Run a text, also at the follower, and return the rows of its last statement."""
        with psycopg.connect(server, autocommit=True) as connection:
            connection.execute(f"{SESSION}; SET default_transaction_read_only = off; SET ROLE {role}")
            cursor = connection.execute(text)
            while cursor.nextset():
                pass
            return cursor.fetchall() if cursor.description is not None else []

    def deploy(self, text: str, *, role: str = "") -> None:
        """Run DDL on both servers, the follower first, as the manual says."""
        self.say(f"  deploy: {text}")
        for server in (self.follower, self.leader) if self.has_begun else (self.source,):
            self.sql(server, text, role=role or self.owner)

    def at_leader(self, text: str, *, role: str = "") -> None:
        self.say(f"  at the leader: {text}")
        self.sql(self.leader, text, role=role or self.owner)

    # ---- The command ----

    def migrate(self, *options: str, stop: tuple[signal.Signals, float] | None = None) -> tuple[int, str]:
        """Run the command, and return its exit code and output.  stop: send it a signal after some seconds."""
        url = f"dsdb://{','.join(node.address for node in self.cluster.nodes)}"
        command = migrate_command(self.source, url, *options, *self._options, f"--pause-limit={self._pause_limit_s}")
        environment, began = os.environ | {"PATH": os.pathsep.join(self._path)}, time.monotonic()
        with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
            number, seconds = stop or (signal.SIGKILL, 2 * PATIENCE_S)
            try:
                said = process.communicate(timeout=seconds)[0]
            except subprocess.TimeoutExpired:
                process.send_signal(number)
                said = process.communicate()[0]
        self.say(f"  dsdb migrate {' '.join(options)}: {process.returncode} after {time.monotonic() - began:.1f} s\n{said}")
        if stop is None and (process.returncode < 0 or "Traceback" in said):
            raise FaultError(f"dsdb migrate {' '.join(options)} hangs or crashes:\n{said}")
        self.check_writer()
        return process.returncode, said

    def achieve(self, attempt: Callable[[], tuple[int, str]]) -> str:
        """Repeat a command, and follow its next steps, until it succeeds.  Return its last output."""
        for _ in range(REFUSALS_MAX):
            code, said = attempt()
            if not code:
                return said
            if not [step for step in dict.fromkeys(_NEXT_STEP.findall(said)) if self._follow(step)]:
                raise FaultError(f"a refusal names no next step that a user could take:\n{said}")
        raise FaultError(f"the next steps lead nowhere:\n{said}")

    def _follow(self, step: str) -> bool:
        """Take a next step, and tell whether it was one."""
        if found := _STATEMENT.search(step):
            self.deploy(found[1], role="NONE")
        elif found := re.search(r"--skip ('.*?')", step):
            self._options += ["--skip", *shlex.split(found[1])]
        elif tables := re.findall(r"--copy-again (?!TABLE)('.*?'|[\w.]*\w)", step):
            said = self.migrate(*[word for table in tables for word in ("--copy-again", *shlex.split(table))])[1]
            if found := _STATEMENT.search(said.partition("\nHINT:")[2]):
                self.deploy(found[1], role="NONE")
        elif "same DDL" in step and self.owed:
            self.pay()
        elif "client programs" in step:
            self._path.insert(0, str(find_programs()))
        elif "--target-from-source" in step and self.cluster.certs_dir is not None:
            self.require_announced("--target-from-source")
            self._lend_certificates(self.cluster.certs_dir)
        elif "dsdb migrate without options" in step:
            self.migrate()
        elif "--pause-limit" in step:
            self._pause_limit_s *= 2
        elif "--no-way-back" in step:
            self.require_announced("--no-way-back")
            self._options.append("--no-way-back")
        else:
            return bool(re.match(r"Run (this|the same command) again", step))
        return True

    def pay(self) -> None:
        """Run the DDL that the follower lacks."""
        while self.owed:
            self.sql(self.follower, self.owed.pop(0), role=self.owner)

    def require_announced(self, text: str) -> None:
        if text not in self.announced:
            raise FaultError(f"the check has not mentioned {text}:\n{self.announced}")

    def _lend_certificates(self, folder: Path) -> None:
        copy = shutil.copytree(folder, self.postgres.folder / self.name, dirs_exist_ok=True)
        for path in (copy, *copy.iterdir()):
            os.chown(path, self.postgres.folder.stat().st_uid, -1)
        self._options += ["--target-from-source", make_conninfo(self.target, **self._certificates(copy))]

    # ---- The stages ----

    def begin(self) -> None:
        """Start the application, check, and move in."""
        nodes = [node.address.split(":") for node in self.cluster.nodes]
        hosts, ports = zip(("127.0.0.1", str(self.postgres.port)), *nodes)
        both = make_conninfo(
            host=",".join(hosts), port=",".join(ports), dbname=self.name, user=self.owner, password=PASSWORD, client_encoding="UTF8",
            target_session_attrs="read-write", gssencmode="disable",
        )  # fmt: skip
        self.writer = Writer(
            both, f"{SESSION}; SET lock_timeout = '{4 * self._pause_limit_s:.0f}s'", self.tables, self.rng.randrange(10**6)
        )
        self.announced = self.achieve(lambda: self.migrate("--check"))
        code, said = self.migrate()
        if code:
            raise FaultError(f"the check has passed, but the move fails:\n{said}")
        self.has_begun = True

    def switch(self, *, stop: tuple[signal.Signals, float] | None = None, beside: Callable[[], Any] = contextlib.nullcontext) -> None:
        """Move the writes to the other server, and compare.  stop: interrupts the first attempt.  beside: goes on during it."""
        writer, option, firsts = self.writer, "--switch-back" if self.dsdb_leads else "--switch", [beside]

        def attempt() -> tuple[int, str]:
            with contextlib.ExitStack() as exits:
                exits.enter_context(firsts.pop()() if firsts else contextlib.nullcontext())
                if "--no-way-back" in self._options:
                    self.is_over = True
                    writer.close()  # or nothing could be compared
                exits.enter_context(writer.disturbed())
                found = self.migrate(option)
            if writer.pause_s > self._pause_limit_s and stop is None:
                raise FaultError(f"writes have paused for {writer.pause_s:.1f} s, with a limit of {self._pause_limit_s:g} s:\n{found[1]}")
            return found

        self.wait_writing()
        writer.pause_s = 0
        if stop is None:
            self.achieve(attempt)
        else:
            with writer.disturbed():  # until the next run, perhaps neither server takes writes
                self.migrate(option, stop=stop)
                self.achieve(attempt)
        self.dsdb_leads = not self.dsdb_leads
        self.pay()
        self._compare_definitions()
        if not self.is_over:
            self.wait_writing()
            self.write_everywhere()
        self.wait_equal("after a switch", [*self.tables, *self.still_tables, "public.ledger"])

    def end(self) -> None:
        """End the migration, and drop the databases and the roles."""
        self.writer.close()
        self.achieve(lambda: self.migrate("--finish" if self.dsdb_leads else "--give-up"))
        self._check_ledger()
        for server, database in ((self.source, "postgres"), (self.target, "defaultdb")):
            if left := self.sql(server, "SELECT slot_name FROM pg_replication_slots UNION SELECT pubname FROM pg_publication"):
                raise FaultError(f"the migration has left {left}")
            other = make_conninfo(server, dbname=database)
            run(other, f"DROP DATABASE {self.name} WITH (FORCE)")
            for (role,) in run(other, f"SELECT rolname FROM pg_roles WHERE rolname ~ '^{self.name}_' ORDER BY oid DESC"):
                run(other, f"DROP ROLE {role}")

    # ---- What must hold ----

    def check_writer(self) -> None:
        if self.writer is not None and self.writer.failures:
            raise FaultError(f"a statement of the application has failed: {self.writer.failures[0]}")

    def wait_writing(self) -> None:
        """Wait until the application has committed once more."""
        count, deadline = len(self.writer.acknowledged), time.monotonic() + DELIVERY_S
        while len(self.writer.acknowledged) <= count:
            self.check_writer()
            if time.monotonic() > deadline:
                raise FaultError("no server takes writes")
            time.sleep(0.05)

    def write_everywhere(self) -> None:
        with self.writer.held():
            self.sql(self.leader, "; ".join(map(self.writer.changes, self.tables)), role=self.owner)

    def wait_equal(self, when: str, tables: list[str]) -> None:
        """Wait until the follower has the leader's rows of some tables, without any command."""
        query = " UNION ALL ".join(f"SELECT '{at}', t::text FROM {table} t" for at, table in enumerate(tables))
        with self.writer.held():
            self._check_ledger()
            wanted, deadline = sorted(self.sql(self.leader, query)), time.monotonic() + DELIVERY_S
            while (found := sorted(self.sql(self.follower, query))) != wanted:
                if time.monotonic() > deadline:
                    differing = [(tables[int(at)], row) for at, row in sorted(set(found) ^ set(wanted))]
                    log = [line for line in (self.postgres.folder / "log").read_text(errors="replace").splitlines() if "ERROR" in line]
                    raise FaultError(f"{when}, {len(differing)} rows differ, such as {differing[:3]}; PostgreSQL has logged {log[-1:]}")
                time.sleep(0.5)

    def _check_ledger(self) -> None:
        acknowledged = list(self.writer.acknowledged)
        lost = set(acknowledged) - {number for (number,) in self.sql(self.leader, "SELECT id FROM public.ledger")}
        if lost or len(set(acknowledged)) < len(acknowledged):
            raise FaultError(f"acknowledged rows are lost, or an id was given twice: {sorted(lost)}")

    def _compare_definitions(self) -> None:
        own = f"(SELECT * FROM pg_authid WHERE rolname ~ '^{self.name}_')"
        tables = ", ".join(f"'{table}'" for table in self.tables)
        queries = {
            "sequences": "SELECT last_value, is_called FROM public.tickets",
            "roles": f"""SELECT rolname, rolpassword, rolcanlogin, rolcreatedb, rolcreaterole, rolinherit, rolconnlimit, rolvaliduntil::text
                FROM {own} r""",
            "settings of roles": f"SELECT rolname, rolconfig::text FROM pg_roles WHERE rolname ~ '^{self.name}_' AND rolconfig <> '{{}}'",
            "memberships": f"SELECT m.rolname, g.rolname FROM {own} m, {own} g WHERE pg_has_role(m.oid, g.oid, 'USAGE')",
            "rights": f"""SELECT rolname, t, p FROM {own} r, unnest(ARRAY[{tables}]) t, unnest(ARRAY['SELECT', 'UPDATE', 'TRUNCATE']) p
                WHERE has_table_privilege(r.oid, t, p)""",
            "rights on the database": f"SELECT rolname FROM {own} r WHERE has_database_privilege(r.oid, '{self.name}', 'CREATE')",
        }
        for what, query in queries.items():
            here, there = (set(self.sql(server, query)) for server in (self.source, self.target))
            if here != there:
                raise FaultError(f"after a switch, the {what} differ: only PostgreSQL has {here - there}, and only dsdb {there - here}")
