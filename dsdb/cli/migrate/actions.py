"""What each form of `dsdb migrate` does, as a sequence of the other modules' steps.  Each may be run again after any interruption."""

import contextlib
import time
from collections.abc import Sequence

import click

from dsdb.cli.migrate.check import Finding, check, of_tables
from dsdb.cli.migrate.checksums import TableComparison
from dsdb.cli.migrate.fence import Fence
from dsdb.cli.migrate.loading import load
from dsdb.cli.migrate.migration import Migration
from dsdb.cli.migrate.progress import progress
from dsdb.cli.migrate.relations import Columns, Relation, columns_of, relations_of
from dsdb.cli.migrate.schema import compare_schemas, dump_schema
from dsdb.cli.migrate.servers import OWN_NAME, MigrationError, Server, ServerError
from dsdb.cli.migrate.stream import Stream
from dsdb.cli.migrate.switch import Switch, settle, stream_of
from dsdb.cli.migrate.uncarried import advance_sequences_past_rows
from dsdb.sql.text.plurals import counted

_WATCH_S = 2.0


def check_only(migration: Migration) -> None:
    """Print what would not move.  Raises MigrationError if something blocks the migration."""
    migration.read_state()
    if migration.has_begun:
        compare_schemas(migration, is_recorded=False)
        click.echo(f"The migration has begun, {migration.leader.name} leads, and the schemas agree.")
        return
    _checked_schema(migration)
    click.echo("The database can move.")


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


def copy_and_compare(migration: Migration, *, accepts_schema: bool) -> None:
    """Begin or resume the migration, and go on until the follower has caught up and is equal.  Raises MigrationError."""
    migration.read_state()
    if not migration.has_begun:
        load(migration, _checked_schema(migration))
    settle(migration)
    leader, follower, stream = migration.leader, migration.follower, stream_of(migration)
    if not migration.state.is_followed:
        click.echo(f"{leader.name} leads, and {follower.name} does not follow.")
        return
    compare_schemas(migration, accept=accepts_schema)
    tables = [one for one in migration.shared_relations() if one.is_replicated]
    names = {table.name for table in tables}
    _report([finding for finding in _of_shared_tables(migration) if finding.is_blocking])
    stream.start(tables)
    stream.wait_copied(tables)
    migration.close()  # the source may have restarted meanwhile
    with progress("Catching up") as report:
        stream.catch_up(report)
    click.echo(f"{follower.name} has copied {counted(len(tables), 'table')}, and follows with a lag of {stream.catch_up():.1f} s.")
    for left_out in [one.name for one in relations_of(leader) if one.is_replicated and one.name not in names]:
        click.echo(f"NOTE: {left_out} does not move, because {follower.name} has no such table.")
    _compare(migration, stream, tables)
    click.echo("Next: --finish, or --switch-back." if leader.is_dsdb else "Next: --switch, or --give-up.")


def _of_shared_tables(migration: Migration) -> list[Finding]:
    names = {one.name for one in relations_of(migration.target)}
    return of_tables(migration.source, [one for one in relations_of(migration.source) if one.name in names])


def _compare(migration: Migration, stream: Stream, tables: Sequence[Relation]) -> None:
    leader, follower = migration.leader, migration.follower
    columns, rows, busy_rows, differences = columns_of(leader), 0, 0, []
    done, total = 0, sum(table.estimated_rows + 1 for table in tables)
    with progress("Comparing checksums") as report:
        for table in tables:
            report(done, total, table.name)
            found = TableComparison(
                table.name, columns.get(table.oid, Columns()), leader=leader, follower=follower, catch_up=stream.catch_up
            ).run()
            done, rows, busy_rows = done + table.estimated_rows + 1, rows + found.rows, busy_rows + found.busy_rows
            differences += [f"{table.name}: {difference}" for difference in found.differences]
    if differences:
        hint = f"Somebody may have written to {follower.name}. Correct its rows, or give up and begin again. Do not switch."
        raise MigrationError("\n  ".join(["the tables differ, for example:", *differences]), hint=hint)
    busy = f", except for {counted(busy_rows, 'row')} that changed too often to be compared" if busy_rows else ""
    click.echo(f"Checksums are equal: {counted(rows, 'row')} in {counted(len(tables), 'table')}{busy}.")


def watch(migration: Migration) -> None:
    """Print the lag, or why there is none, until the migration ends.  Another command may switch meanwhile."""
    while migration.has_begun and migration.state.is_followed:
        try:
            with progress("Catching up") as report:
                said = f"{migration.follower.name} follows with a lag of {stream_of(migration).catch_up(report):.1f} s."
        except MigrationError as error:
            said = str(error)
        click.echo(f"{time.strftime('%H:%M:%S')} {said}")
        time.sleep(_WATCH_S)
        with contextlib.suppress(ServerError):
            migration.read_state()


def switch(migration: Migration, *, to_dsdb: bool, has_way_back: bool, pause_limit_s: float, accepts_schema: bool) -> None:
    """Make one server the leader, unless it is.  Raises MigrationError."""
    migration.read_state()
    if not migration.has_begun:
        raise MigrationError(f"no migration to {migration.target} has begun", hint="Run dsdb migrate without options first.")
    settle(migration)
    if migration.state.dsdb_leads != to_dsdb:
        if not migration.state.is_followed:
            hint = "The switch was made with --no-way-back. Copy the database with pg_dump instead."
            raise MigrationError(f"{migration.follower.name} has not followed since the switch", hint=hint)
        if to_dsdb:
            _report([finding for finding in _of_shared_tables(migration) if finding.is_blocking or has_way_back])
        paused_s = Switch(migration, has_way_back=has_way_back, pause_limit_s=pause_limit_s, accepts_schema=accepts_schema).run()
        click.echo(f"Writes paused for {paused_s:.2f} s.")
    follows = "follows" if migration.state.is_followed else "does not follow"
    click.echo(f"{migration.leader} takes the writes now. {migration.follower.name} is read-only, and {follows}.")


def finish(migration: Migration) -> None:
    """End the way back.  PostgreSQL stays read-only by default, for clients that still name it.  Raises MigrationError."""
    migration.read_state()
    if not migration.has_begun:
        click.echo(f"No migration to {migration.target} is under way.")
        return
    settle(migration)
    if not migration.state.dsdb_leads:
        raise MigrationError("PostgreSQL still takes the writes", hint="Run --switch first, or --give-up.")
    migration.save(is_followed=False, is_switching=False, is_decided=False)
    stream_of(migration).remove()
    _remove_fence(migration.target)
    _remove_fence(migration.source)
    migration.forget()
    click.echo("The migration is finished. PostgreSQL's database is read-only, and no longer follows.")


def give_up(migration: Migration, *, is_forced: bool) -> None:
    """Remove all that the migration has made at the source.  is_forced: also if dsdb leads or does not answer.  Raises MigrationError."""
    source, fence = migration.source, Fence(migration.source)
    try:
        migration.read_state()
        answers = True
    except ServerError as error:
        click.echo(f"WARNING: only PostgreSQL is cleaned up. {error}", err=True)
        answers = False
    if answers:
        settle(migration)
    has_moved = fence.is_closed() or (migration.has_begun and migration.state.dsdb_leads)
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
        fence.open(stays_read_only=migration.state.is_read_only)
        click.echo("PostgreSQL takes the writes again.")
    _remove_fence(source)
    click.echo("PostgreSQL has no slot or publication of this migration.")
    query = f"SELECT slot_name FROM pg_replication_slots WHERE database = current_database() AND slot_name ~ '^{OWN_NAME}'"
    for other in source.column(query):
        click.echo(f"NOTE: the slot {other} stays. It belongs to a migration to a database of another name.")
    if migration.has_begun:
        migration.forget()
        click.echo(f"The database {migration.database} stays in dsdb, read-only. Drop it before you begin again.")


def _remove_fence(server: Server) -> None:
    if not Fence(server).remove():
        raise MigrationError(f"some tables of {server} are in use, and keep their trigger {OWN_NAME}", hint="Run this again.")


def _close_target(migration: Migration) -> None:
    """Stop the writes at dsdb, so that the two servers do not both take some."""
    fence = Fence(migration.target)
    fence.prepare()
    fence.close(float("inf"))
