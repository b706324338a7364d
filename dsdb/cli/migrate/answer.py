"""Answers "may I switch now?", for `--check`, `--follow`, the run without options and both switches, and stores it for the console.

    outlines of both servers ▸ schema ▸ roles ▸ new tables ▸ lag ▸ way back ▸ rows

Invariants:
- A comparison of rows counts only for the outlines that were read before it began.  The switch checks these again in its pause.
- OperatorSession changes no row, role or definition, and needs no lock on the migration.

Not here: how nodes correct and expire the stored answer (`dsdb.sql.catalog.jobs.migrations`).
"""

import enum
import shlex
import time
from collections.abc import Sequence

import click
import msgspec

from dsdb.cli.migrate import check
from dsdb.cli.migrate.checksums import TableComparison
from dsdb.cli.migrate.migration import COMPARISON_SETTING, Migration
from dsdb.cli.migrate.outline import outline
from dsdb.cli.migrate.progress import progress
from dsdb.cli.migrate.relations import Columns, Relation, columns_of, relations_of
from dsdb.cli.migrate.roles import RoleDifferences, Roles, RolesRefusedError
from dsdb.cli.migrate.schema import compare_schemas
from dsdb.cli.migrate.servers import MigrationError, ServerError
from dsdb.cli.migrate.stems import stemmed_columns
from dsdb.cli.migrate.stream import StreamError, stream_of
from dsdb.sql.catalog.jobs import migrations
from dsdb.sql.catalog.jobs.migrations import ANSWER_SETTING, LAG_MAX_S, RUN_AGAIN, Answer, Point, Topic, Verdict, listed
from dsdb.sql.text.plurals import counted

LONG_COMPARISON_S = 60.0
"""A good comparison that has taken longer counts for a switch for as long again as it took, while the schemas stay as they were.

Its first table is that old at its end anyway, so a new comparison would be at most twice as fresh."""
COMPARISON_AGE_MAX_S = 86_400.0
"""How long `--follow`, which never compares, shows the last comparison."""
_DUMPS_AGE_MAX_S = 300.0
"""How long `--follow` trusts the dumps and the check of the way back while the outlines stay."""
_LAG_SHARE = 0.3
"""Of the pause's limit: the pause begins only when the lag is below it."""


class Wishes(msgspec.Struct, frozen=True, kw_only=True):
    """The options that the answer depends on."""

    has_way_back: bool
    pause_limit_s: float
    accepts_schema: bool


class Comparing(enum.Enum):
    """When an answer compares the rows, instead of taking the last comparison."""

    ALWAYS = enum.auto()
    UNLESS_LONG = enum.auto()
    NEVER = enum.auto()


class Line(msgspec.Struct, frozen=True):
    """The answer for one topic.  details: only for the terminal, because they may show values."""

    point: Point
    details: Sequence[str] = ()


class _Comparison(msgspec.Struct, frozen=True):
    """The last comparison of rows, as the target stores it.  outlines: of the leader and the follower."""

    point: Point
    outlines: tuple[str, str]
    at_us: int
    took_s: float


class Inquiry:
    """Asks the question, once or again and again, while one server leads."""

    def __init__(self, migration: Migration, wishes: Wishes, *, is_locked: bool) -> None:
        """is_locked: this command holds the migration's lock, and so may store which differences are intended."""
        self._migration, self.wishes, self._is_locked = migration, wishes, is_locked
        self.stream, self.roles = stream_of(migration), Roles(migration)
        self.outlines = ("", "")
        """Of the leader and the follower, for which the answer holds."""
        self.schema: Sequence[str] = ()
        """The leader's dump."""
        self.doubtful_tables: list[str] = []
        """Those in which this inquiry has found rows that differ, or that it could not compare."""
        self._slow: dict[Topic, Line] = {}
        """The findings that take dumps or trials, and when the first was made."""
        self._slow_at = 0.0
        self._tried_roles: RoleDifferences | None = None

    def ask(self, comparing: Comparing, *, lag_tries: int = 3) -> list[Line]:
        """Return the answer, in the order of its topics.  Raises ServerError."""
        if not self._migration.state.is_followed:
            return [Line(migrations.no_way_back())]
        schema, roles = self.of_schema(), self._of_roles()
        tables = self.tables()
        new_tables, (lag, failure) = self._of_new_tables(tables), self._of_lag(lag_tries)
        way_back = self._of_way_back(failure)
        if failure is None and is_yes([schema, new_tables]):
            rows = self._of_rows(tables, comparing)
        else:
            rows = Line(Point(Topic.ROWS, Verdict.UNKNOWN, "Not compared.", "Resolve the other points first."))
        return [rows, schema, roles, new_tables, lag, way_back]

    def store(self, lines: Sequence[Line], *, holds_s: float = 0) -> None:
        """Store an answer for the console.  holds_s: this command will have stored the next one by then."""
        now_us = self._now_us()
        answer = Answer(tuple(line.point for line in lines), self._migration.state.dsdb_leads, now_us, now_us + int(1e6 * holds_s))
        self._migration.store(ANSWER_SETTING, answer)

    def tables(self) -> list[Relation]:
        """Return the leader's tables that must be followed."""
        return [one for one in self._migration.shared_relations() if one.is_replicated]

    def read_outlines(self) -> tuple[str, str]:
        """Return the present outlines of the leader and the follower."""
        return outline(self._migration.leader), outline(self._migration.follower)

    def of_schema(self) -> Line:
        """Tell whether the schemas agree, and let changes flow."""
        outlines = self.read_outlines()
        if outlines != self.outlines or time.monotonic() - self._slow_at > _DUMPS_AGE_MAX_S:
            self.outlines, self._slow_at, self._slow = outlines, time.monotonic(), {}
        if Topic.SCHEMA not in self._slow:
            self._slow[Topic.SCHEMA] = self._compare_schemas()
        return self._slow[Topic.SCHEMA]

    def _compare_schemas(self) -> Line:
        migration = self._migration
        names = [{one.name for one in relations_of(server) if one.is_replicated} for server in (migration.source, migration.target)]
        try:
            self.schema = compare_schemas(migration, accept=self.wishes.accepts_schema, is_recorded=self._is_locked)
        except ServerError:
            raise
        except MigrationError as error:
            finding = "The schemas differ." if "\n" in str(error) else "The schemas could not be compared."
            return Line(Point(Topic.SCHEMA, Verdict.NO, finding, error.hint), [line.strip() for line in str(error).splitlines()])
        left_out = tuple(sorted(names[0] ^ names[1]))
        if self._is_locked and left_out != migration.state.left_out:
            migration.save(left_out=left_out)
        if problems := [one for one in self._of_shared_tables() if one.is_blocking]:
            return _refused(Topic.SCHEMA, problems)
        also = f" Only one server has {listed(left_out)}, whose rows do not move." if left_out else ""
        if (stems := check.of_stems(migration.source, relations_of(migration.source))) is not None:
            return Line(Point(Topic.SCHEMA, Verdict.YES, f"The schemas agree.{also} But {stems.problem}.", stems.remedy))
        return Line(Point(Topic.SCHEMA, Verdict.YES, f"The schemas agree.{also}"))

    def _of_shared_tables(self) -> list[check.Finding]:
        source, names = self._migration.source, {one.name for one in relations_of(self._migration.target)}
        return check.of_tables(source, [one for one in relations_of(source) if one.name in names])

    def _of_roles(self) -> Line:
        found = self.roles.differences()
        if found != self._tried_roles or Topic.ROLES not in self._slow:
            self._tried_roles, self._slow[Topic.ROLES] = found, self._try_roles(found)
        return self._slow[Topic.ROLES]

    def _try_roles(self, found: RoleDifferences) -> Line:
        try:
            self.roles.try_out(found)
        except RolesRefusedError as error:
            return Line(Point(Topic.ROLES, Verdict.NO, f"The {error.subject} cannot be carried.", error.hint), [error.reason])
        subjects = list(dict.fromkeys(change.fact.subject for change in found.changes))
        finding = f"The switch carries: {listed(subjects)}." if subjects else "Roles and rights agree."
        finding += "" if found.has_passwords else " Passwords are not compared, because only a superuser may read them."
        if not found.kept:
            return Line(Point(Topic.ROLES, Verdict.YES, finding))
        next_step = f"If applications need them, set them in {self._migration.follower.name} yourself."
        return Line(Point(Topic.ROLES, Verdict.YES, f"{finding} These stay different: {listed(found.kept)}.", next_step))

    def _of_new_tables(self, tables: Sequence[Relation]) -> Line:
        migration, shared = self._migration, {table.name for table in tables}
        missing = self.stream.unfollowed(tables)
        if filled := self.stream.filled(missing):
            finding = f"Not followed: {listed(missing)}. {migration.follower.name} has rows of {listed(filled)} already."
            return Line(Point(Topic.NEW_TABLES, Verdict.NO, finding, _copy_again(filled, migration.follower.name)))
        if not is_yes([self._slow[Topic.SCHEMA]]):
            names = {one.name for one in relations_of(migration.leader) if one.is_replicated}
            missing += sorted(names - shared - set(migration.state.left_out))
        if missing:
            return Line(migrations.unfollowed_tables(missing))
        return Line(Point(Topic.NEW_TABLES, Verdict.YES, f"{migration.follower.name} follows {counted(len(tables), 'table')}."))

    def of_lag(self, tries: int) -> Line:
        """Tell whether the follower is close enough for the pause."""
        return self._of_lag(tries)[0]

    def _of_lag(self, tries: int) -> tuple[Line, StreamError | None]:
        follower, limit_s = self._migration.follower.name, self.wishes.pause_limit_s
        try:
            with progress("Catching up") as report:
                for _ in range(tries):
                    if (lag_s := self.stream.catch_up(report, lag_max_s=max(LAG_MAX_S, limit_s))) < _LAG_SHARE * limit_s:
                        return Line(Point(Topic.LAG, Verdict.YES, f"{follower} follows with a lag of {lag_s:.1f} s.")), None
        except StreamError as error:
            return Line(Point(Topic.LAG, Verdict.NO, f"{follower} does not keep up.", error.hint), [str(error)]), error
        finding = f"{follower} lags by {lag_s:.1f} s, too much for a pause of {limit_s:g} s."
        return Line(Point(Topic.LAG, Verdict.NO, finding, "Switch when less is written, or raise --pause-limit.")), None

    def _of_way_back(self, failure: StreamError | None) -> Line:
        if not self._migration.state.dsdb_leads:
            if Topic.WAY_BACK not in self._slow:
                self._slow[Topic.WAY_BACK] = self._try_way_back()
            return self._slow[Topic.WAY_BACK]
        if failure is not None:
            return Line(Point(Topic.WAY_BACK, Verdict.NO, "The way back is stuck: PostgreSQL lacks changes of dsdb.", failure.hint))
        return Line(Point(Topic.WAY_BACK, Verdict.YES, "PostgreSQL applies the changes of dsdb."))

    def _try_way_back(self) -> Line:
        if not self.wishes.has_way_back:
            return Line(Point(Topic.WAY_BACK, Verdict.YES, "None is wanted."))
        findings = check.of_way_back(self._migration)
        if problems := [one for one in findings if one.is_of_way_back]:
            return _refused(Topic.WAY_BACK, problems)
        notes = [text for one in findings for text in (f"Note: {one.problem}.", f"  {one.remedy}")]
        return Line(Point(Topic.WAY_BACK, Verdict.YES, "PostgreSQL can subscribe to dsdb."), notes)

    def _of_rows(self, tables: Sequence[Relation], comparing: Comparing) -> Line:
        last = self._migration.stored(COMPARISON_SETTING, _Comparison)
        age_s = 0.0 if last is None else (self._now_us() - last.at_us) / 1e6
        is_current = last is not None and last.outlines == self.outlines and age_s < COMPARISON_AGE_MAX_S
        if last is not None and is_current and comparing is not Comparing.ALWAYS:
            is_good = last.point.verdict is Verdict.YES
            if comparing is Comparing.NEVER or (is_good and last.took_s > max(LONG_COMPARISON_S, age_s)):
                return Line(msgspec.structs.replace(last.point, finding=f"{last.point.finding} Compared {age_s / 60:.0f} min ago."))
        if comparing is Comparing.NEVER:
            why = "since the schema has changed" if last is not None and last.outlines != self.outlines else "lately"
            return Line(Point(Topic.ROWS, Verdict.UNKNOWN, f"Not compared {why}.", RUN_AGAIN))
        try:
            return self._compare_rows(tables)
        except StreamError as error:
            return Line(Point(Topic.ROWS, Verdict.UNKNOWN, "The comparison has stopped.", error.hint), [str(error)])

    def _compared_columns(self, tables: Sequence[Relation]) -> dict[str, Columns]:
        """Return the columns of the leader's tables, by name.  Generated lexemes are left out if the servers have different stemmers."""
        source, by_oid = self._migration.source, columns_of(self._migration.leader)
        columns = {table.name: by_oid.get(table.oid, Columns()) for table in tables}
        for table, name, is_generated in stemmed_columns(source, relations_of(source)):
            if is_generated and table in columns:
                columns[table].every = [each for each in columns[table].every if each != name]
        return columns

    def _compare_rows(self, tables: Sequence[Relation]) -> Line:
        leader, follower, began = self._migration.leader, self._migration.follower, time.monotonic()
        columns, rows, busy_rows, differing, examples = self._compared_columns(tables), 0, 0, list[str](), list[str]()
        done, total = 0, sum(table.estimated_rows + 1 for table in tables)

        def stored(point: Point) -> Point:
            self._migration.store(COMPARISON_SETTING, _Comparison(point, self.outlines, self._now_us(), time.monotonic() - began))
            return point

        with progress("Comparing checksums") as report:
            for table in tables:
                report(done, total, table.name)
                found = TableComparison(
                    table.name, columns[table.name], leader=leader, follower=follower, catch_up=self.stream.catch_up
                ).run()
                done, rows, busy_rows = done + table.estimated_rows + 1, rows + found.rows, busy_rows + found.busy_rows
                examples += [f"{table.name}: {difference}" for difference in found.differences]
                if found.differences or found.busy_rows:
                    self.doubtful_tables.append(table.name)
                if found.differences:
                    differing.append(table.name)
                    stored(_differing(differing, follower.name))  # now, so that an interruption leaves no earlier yes
        if differing:
            return Line(_differing(differing, follower.name), examples)
        busy = f", except for {counted(busy_rows, 'row')} that changed too often to be compared" if busy_rows else ""
        finding = f"Checksums are equal: {counted(rows, 'row')} in {counted(len(tables), 'table')}{busy}."
        return Line(stored(Point(Topic.ROWS, Verdict.YES, finding)))

    def _now_us(self) -> int:
        return int(self._migration.target.value("SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint"))


def _differing(names: Sequence[str], follower: str) -> Point:
    return Point(Topic.ROWS, Verdict.NO, f"The rows of {listed(names)} differ.", _copy_again(names, follower))


def _copy_again(names: Sequence[str], follower: str) -> str:
    return f"Run dsdb migrate {' '.join(f'--copy-again {shlex.quote(name)}' for name in names)} to replace the rows in {follower}."


def _refused(topic: Topic, problems: Sequence[check.Finding]) -> Line:
    first, details = problems[0], [text for one in problems[1:] for text in (f"Also: {one.problem}.", f"  {one.remedy}")]
    # A server's own words follow a colon.
    finding, _, reason = first.problem.partition(": ")
    return Line(Point(topic, Verdict.NO, f"{finding}.", first.remedy), [reason, *details] if reason else details)


def is_yes(lines: Sequence[Line]) -> bool:
    """Tell whether all lines allow the switch."""
    return all(line.point.verdict is Verdict.YES for line in lines)


def show(migration: Migration, lines: Sequence[Line]) -> None:
    """Print an answer."""
    click.echo(f"May I switch {'back ' if migration.state.dsdb_leads else ''}now? {'Yes' if is_yes(lines) else 'No'}.")
    for line in lines:
        point = line.point
        click.echo(f"  {'?' if point.verdict is Verdict.UNKNOWN else point.verdict:<4} {point.topic}: {point.finding}")
        for text in [*line.details, *([f"Next: {point.next_step}"] if point.next_step else [])]:
            click.echo(f"       {text}")


def require(lines: Sequence[Line]) -> None:
    """Raise MigrationError unless all lines allow the switch."""
    points = sorted((line.point for line in lines if not is_yes([line])), key=lambda point: point.verdict is not Verdict.NO)
    if points:
        topics = [point.topic for point in points if point.verdict is points[0].verdict]
        raise MigrationError(f"no switch is possible now, because of: {', '.join(topics)}", hint=points[0].next_step)
