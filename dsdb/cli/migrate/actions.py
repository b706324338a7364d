"""What each form of `dsdb migrate` does, as a sequence of the other modules' steps.  Each may be run again after any interruption."""

import contextlib
import shlex
import time
from collections.abc import Sequence

import click
import msgspec

from dsdb.cli.migrate.answer import Comparing, Inquiry, Line, Wishes, is_yes, require, show
from dsdb.cli.migrate.check import Finding, check
from dsdb.cli.migrate.loading import load
from dsdb.cli.migrate.migration import COMPARISON_SETTING, Migration
from dsdb.cli.migrate.progress import progress
from dsdb.cli.migrate.relations import Relation, relations_of
from dsdb.cli.migrate.roles import Roles, RolesRefusedError
from dsdb.cli.migrate.schema import dump_schema
from dsdb.cli.migrate.servers import OWN_NAME, MigrationError, Server, ServerError
from dsdb.cli.migrate.stream import Stream, StreamError, stream_of
from dsdb.cli.migrate.switch import LAG_TRIES, Switch, carry_roles, freeze_of, settle
from dsdb.cli.migrate.uncarried import advance_sequences_past_rows
from dsdb.cli.migrate.values import Violation, find_violations
from dsdb.cli.migrate.write_freeze import WriteFreeze
from dsdb.sql.catalog.jobs.migrations import ANSWER_SETTING, LAG_MAX_S, RUN_AGAIN, Answer, Topic, Verdict
from dsdb.sql.text.names import quoted_text
from dsdb.sql.text.plurals import counted

_WATCH_S = 2.0
_RENEW_S, _HOLDS_S = 8.0, 20.0
"""How often `watch` stores an answer that has not changed, and for how long the console trusts it."""


def check_only(migration: Migration, wishes: Wishes) -> None:
    """Print what would not move, or whether a migration that has begun may switch.  Raises MigrationError if it may not."""
    migration.read_state()
    if not migration.has_begun:
        _checked_schema(migration)
        click.echo("The database can move.")
    elif migration.state.is_switching:
        raise MigrationError("a switch is under way, or was interrupted", hint=f"Wait for its end. If none runs: {RUN_AGAIN}")
    elif not migration.state.is_followed:
        click.echo(f"{migration.leader.name} leads, and {migration.follower.name} does not follow.")
    else:
        require(_answer(migration, Inquiry(migration, wishes, is_locked=False), Comparing.UNLESS_LONG))


def _answer(migration: Migration, inquiry: Inquiry, comparing: Comparing, *, lag_tries: int = 3) -> list[Line]:
    """Ask whether the migration may switch, and tell both the user and the console."""
    lines = inquiry.ask(comparing, lag_tries=lag_tries)
    show(migration, lines)
    inquiry.store(lines)
    return lines


def _checked_schema(migration: Migration) -> list[str]:
    """Print the findings, and return the source's dump if none blocks the migration."""
    try:
        schema, findings = dump_schema(migration.source), []
    except ServerError:
        raise
    except MigrationError as error:
        schema, findings = [], [Finding(f"the schema was not tried: {error}", error.hint or "Remove the cause, and check again.")]
    _report([*findings, *check(migration, schema)])
    return schema


def _report(findings: Sequence[Finding]) -> None:
    for finding in findings:
        click.echo(f"{'PROBLEM' if finding.is_blocking else 'NOTE'}: {finding.problem}\n  {finding.remedy}")
    if problems := sum(finding.is_blocking for finding in findings):
        raise MigrationError(f"the database cannot move yet: {counted(problems, 'problem')}")


def copy_and_compare(migration: Migration, wishes: Wishes, *, copied_again: Sequence[str] = (), restarts_way_back: bool = False) -> None:
    """Begin or resume the migration, and go on until the follower has caught up and is equal.  Raises MigrationError."""
    migration.read_state()
    if copied_again or restarts_way_back:
        _require_begun(migration)
    if not migration.has_begun:
        _begin(migration)
    settle(migration)
    leader, follower = migration.leader, migration.follower
    if not migration.state.is_followed:
        click.echo(f"{leader.name} leads, and {follower.name} does not follow.")
        return
    if restarts_way_back:
        copied_again = [*copied_again, *_restart_way_back(migration, wishes)]
    inquiry = Inquiry(migration, wishes, is_locked=True)
    with contextlib.suppress(RolesRefusedError):  # the answer shows it
        carry_roles(inquiry)
    if is_yes([inquiry.of_schema()]):
        _copy(migration, inquiry, copied_again)
    lines = _answer(migration, inquiry, Comparing.ALWAYS)
    # The run has succeeded if the follower is equal, also if a switch needs more.
    if not is_yes([line for line in lines if line.point.topic is Topic.ROWS]):
        require(lines)
    if is_yes(lines):
        click.echo("Next: --finish, or --switch-back." if leader.is_dsdb else "Next: --switch, or --give-up.")


def _require_begun(migration: Migration) -> None:
    if not migration.has_begun:
        hint = "Run dsdb migrate without options first. If you have run --finish, dsdb has the newest rows, and there is no way back."
        raise MigrationError(f"no migration to {migration.target} has begun", hint=hint)


def _begin(migration: Migration) -> None:
    roles = Roles(migration)
    # Before the dump, so that no later change counts as an intended difference.
    before = roles.read(migration.source)
    load(migration, _checked_schema(migration))
    roles.remember(before, roles.read(migration.target))


def _restart_way_back(migration: Migration, wishes: Wishes) -> list[str]:
    """Leave out the changes that PostgreSQL has not applied, and return the tables that may lack some."""
    if not migration.state.dsdb_leads:
        raise MigrationError("PostgreSQL takes the writes, so there is no way back yet", hint=RUN_AGAIN)
    inquiry = Inquiry(migration, wishes, is_locked=True)
    if not is_yes([schema := inquiry.of_schema()]):
        show(migration, [schema])
        require([schema])
    migration.store(COMPARISON_SETTING, None)
    inquiry.stream.prepare(inquiry.tables())
    inquiry.stream.enable()
    inquiry.ask(Comparing.ALWAYS, lag_tries=1)
    return inquiry.doubtful_tables


def _copy(migration: Migration, inquiry: Inquiry, copied_again: Sequence[str]) -> None:
    """Let the follower get all tables, and wait until it has caught up."""
    stream, tables, freeze = inquiry.stream, inquiry.tables(), WriteFreeze(migration.follower)
    if freeze.is_closed():
        freeze.add_triggers()
    wanted = {name for text in copied_again for name in _tables_named(migration.leader, tables, text)}
    groups = {name: stream.publication.copied_with(name) for name in sorted(wanted)}
    violations = _violations(migration, set[str]().union(*groups.values()))
    if again := {name for name, group in groups.items() if not any(one.table in group for one in violations)}:
        migration.store(COMPARISON_SETTING, None)
        kept = set(stream.filled(stream.unfollowed(tables))) - again
        stream.empty([table for table in tables if table.name not in kept], again)
    filled = stream.filled(stream.unfollowed(tables))  # the answer asks whether these rows may be replaced
    tables = [table for table in tables if table.name not in filled]
    stream.start(tables)
    with contextlib.suppress(StreamError):  # the answer meets it again
        stream.wait_copied(tables)
        migration.close()  # the source may have restarted meanwhile
        with progress("Catching up") as report:
            stream.catch_up(report)
        click.echo(f"{migration.follower.name} has copied {counted(len(tables), 'table')}.")
    if violations:
        first = violations[0]
        raise MigrationError(
            f"{first.table} was not copied again, because PostgreSQL's check {first.constraint} would refuse rows: "
            f"{first.error or first.query}",
            hint=f"Correct those rows in dsdb. Or, on both servers, run ALTER {first.owner} DROP CONSTRAINT IF EXISTS {first.constraint}. "
            f"Then run dsdb migrate --copy-again {shlex.quote(first.table)}, and add the check again as NOT VALID.",
        )


def _violations(migration: Migration, names: set[str]) -> list[Violation]:
    """Return the checks that would stop a copy to PostgreSQL, and leave its table empty.  dsdb shows such an error by itself."""
    if not names or not migration.state.dsdb_leads:
        return []
    return list(find_violations(migration.source, [one for one in relations_of(migration.source) if one.name in names], migration.target))


def _tables_named(leader: Server, tables: Sequence[Relation], text: str) -> list[str]:
    """Return the table of a name as SQL writes it, or its partitions."""
    with leader.transaction(is_trial=True):
        leader.rows("SET LOCAL search_path = public")
        named = f"to_regclass({quoted_text(text)})"
        oids = leader.column(f"SELECT {named}::oid UNION SELECT relid::oid FROM pg_partition_tree({named})")
    if not (names := [table.name for table in tables if table.oid in oids]):
        hint = "Name a table that both servers have, such as public.users. Unlogged tables are copied at each switch."
        raise MigrationError(f"{text} is not a table that is followed", hint=hint)
    return names


def watch(migration: Migration, wishes: Wishes) -> None:
    """Print the lag, and the answer whenever it changes, until the migration ends.  Another command may switch meanwhile."""
    try:
        _keep_asking(migration, wishes)
    finally:
        migration.close()  # an interruption may have left the sessions in any state
        with contextlib.suppress(ServerError):
            if (last := migration.stored(ANSWER_SETTING, Answer)) is not None:
                migration.store(ANSWER_SETTING, msgspec.structs.replace(last, until_us=last.at_us))


def _keep_asking(migration: Migration, wishes: Wishes) -> None:
    inquiries, last, stored_at = dict[object, Inquiry](), list[tuple[Verdict, str]](), 0.0
    while migration.has_begun and migration.state.is_followed:
        state = migration.state
        try:
            if state not in inquiries:
                inquiries = {state: Inquiry(migration, wishes, is_locked=False)}
            lines = [] if state.is_switching else inquiries[state].ask(Comparing.NEVER)
            verdicts = [(line.point.verdict, line.point.next_step) for line in lines]
            migration.read_state()
            if not lines or not migration.has_begun or migration.state != state:
                said = "A switch is under way." if state.is_switching else "Another command works on the migration."
            else:
                if verdicts != last:
                    show(migration, lines)
                if verdicts != last or time.monotonic() - stored_at > _RENEW_S:
                    inquiries[state].store(lines, holds_s=_HOLDS_S)
                    last, stored_at = verdicts, time.monotonic()
                said = next(" ".join([line.point.finding, *line.details]) for line in lines if line.point.topic is Topic.LAG)
        except MigrationError as error:
            said = str(error)
        click.echo(f"{time.strftime('%H:%M:%S')} {said}")
        time.sleep(_WATCH_S)
        with contextlib.suppress(ServerError):
            migration.read_state()


def switch(migration: Migration, wishes: Wishes, *, to_dsdb: bool) -> None:
    """Make one server the leader, unless it is, and see that the other one follows.  Raises MigrationError."""
    migration.read_state()
    _require_begun(migration)
    settle(migration)
    if migration.state.dsdb_leads != to_dsdb:
        inquiry = Inquiry(migration, wishes, is_locked=True)
        require(_answer(migration, inquiry, Comparing.UNLESS_LONG, lag_tries=LAG_TRIES))
        click.echo(f"Writes paused for {Switch(migration, inquiry).run():.2f} s.")
    leader, follower = migration.leader, migration.follower
    if migration.state.is_followed:
        try:
            with progress("Checking the way back") as report:
                stream_of(migration).catch_up(report, lag_max_s=max(LAG_MAX_S, wishes.pause_limit_s))
        except MigrationError as error:
            raise MigrationError(f"{leader} takes the writes now, but the way back is stuck: {error}", hint=error.hint) from None
    follows = "follows" if migration.state.is_followed else "does not follow"
    click.echo(f"{leader} takes the writes now. {follower.name} is read-only, and {follows}.")


def finish(migration: Migration) -> None:
    """End the way back.  PostgreSQL keeps refusing writes, for clients that still name it.  Raises MigrationError."""
    migration.read_state()
    if not migration.has_begun:
        click.echo(f"No migration to {migration.target} is under way.")
        return
    settle(migration)
    if not migration.state.dsdb_leads:
        raise MigrationError("PostgreSQL still takes the writes", hint="Run --switch first, or --give-up.")
    migration.save(is_followed=False, is_switching=False, is_decided=False)
    stream_of(migration).remove()
    _remove_freeze(migration.target)
    WriteFreeze(migration.source).leave_behind()
    migration.forget()
    click.echo("The migration is finished. PostgreSQL's database is read-only, and no longer follows.")


def give_up(migration: Migration, *, is_forced: bool) -> None:
    """Remove all that the migration has made at the source.  is_forced: also if dsdb leads or does not answer.  Raises MigrationError."""
    source = migration.source
    try:
        migration.read_state()
        answers = True
    except ServerError as error:
        click.echo(f"WARNING: only PostgreSQL is cleaned up. {error}", err=True)
        answers = False
    if answers:
        settle(migration)
    freeze = freeze_of(migration, source)
    freeze.disarm()
    has_moved = freeze.is_closed() or (migration.has_begun and migration.state.dsdb_leads)
    if has_moved and not is_forced:
        hint = "Run --switch-back first. If dsdb is lost, --give-up --force opens PostgreSQL with the changes that it has received."
        raise MigrationError("the writes have moved to dsdb, so PostgreSQL may lack some", hint=hint)
    if migration.has_begun and migration.state.dsdb_leads:
        _close_target(migration)
    inward = Stream(migration.state.name, publisher=source, subscriber=migration.target)
    outward = Stream(migration.state.name, publisher=migration.target, subscriber=source)
    outward.remove_subscription()
    if migration.has_begun:
        inward.remove_subscription()
        outward.remove_publication()
    inward.remove_publication()
    if has_moved:
        advance_sequences_past_rows(source)
        freeze.open()
        click.echo("PostgreSQL takes the writes again.")
    _remove_freeze(source)
    click.echo("PostgreSQL has no slot or publication of this migration.")
    query = f"SELECT slot_name FROM pg_replication_slots WHERE database = current_database() AND slot_name ~ '^{OWN_NAME}'"
    for other in source.column(query):
        click.echo(f"NOTE: the slot {other} stays. It belongs to a migration to a database of another name.")
    if migration.has_begun:
        migration.forget()
        click.echo(f"The database {migration.database} stays in dsdb, read-only. Drop it before you begin again.")
        click.echo("Drop its roles too, or they keep their present passwords and rights in the next migration.")


def _remove_freeze(server: Server) -> None:
    if not WriteFreeze(server).remove():
        raise MigrationError(f"some tables of {server} are in use, and keep their trigger {OWN_NAME}", hint="Run this again.")


def _close_target(migration: Migration) -> None:
    """Stop the writes at dsdb, so that the two servers do not both take some."""
    freeze = WriteFreeze(migration.target)
    freeze.prepare()
    freeze.close()
