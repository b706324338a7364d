"""`dsdb migrate`: the options of the command, and its errors."""

import contextlib
import re
import signal
import sys
import threading
from collections.abc import Iterator
from typing import NoReturn

import click
import msgspec

from dsdb.cli.certs_option import certs_dir_option
from dsdb.cli.migrate import actions
from dsdb.cli.migrate.answer import Wishes
from dsdb.cli.migrate.migration import Migration
from dsdb.cli.migrate.servers import MigrationError, Server, ServerError, libpq_form
from dsdb.cli.operator_session import EXIT_INTERRUPTED, EXIT_NO_ANSWER, EXIT_REFUSED
from dsdb.errors import InterfaceError
from dsdb.sql.catalog.postgres_versions import POSTGRES_VERSIONS
from dsdb.sql.errors import SqlError

PAUSE_LIMIT_S = 5.0
_ACTIONS = ("check", "follow", "switch", "switch_back", "restart_way_back", "finish", "give_up")
_WITH_PASSWORD = re.compile(r"://[^/@]*:[^/]*@|password\s*=")


def _patterns(_: click.Context, __: click.Parameter, patterns: tuple[str, ...]) -> tuple[str, ...]:
    for pattern in patterns:
        try:
            if re.search(pattern, ""):
                raise click.BadParameter(f"{pattern!r} matches every statement")
        except re.error as error:
            raise click.BadParameter(f"{pattern!r} is not a regular expression: {error}") from None
    return patterns


@click.command("migrate")
@click.argument("source")
@click.argument("target")
@click.option("--check", is_flag=True, help="List all that would not move. Once the move has begun: may I switch now?")
@click.option("--follow", is_flag=True, help="After the comparison, show the lag and keep the console's answer current, until Ctrl-C.")
@click.option("--copy-again", multiple=True, metavar="TABLE", help="Replace the rows of a table at the server that follows.")
@click.option("--restart-way-back", is_flag=True, help="Skip what PostgreSQL cannot apply, and copy the tables that differ again.")
@click.option("--switch", is_flag=True, help="Move the writes to dsdb.")
@click.option("--switch-back", is_flag=True, help="Move the writes to PostgreSQL again.")
@click.option("--finish", is_flag=True, help="After the switch: end reverse replication.")
@click.option("--give-up", is_flag=True, help="While PostgreSQL has the writes: remove the slot and the publication.")
@click.option("--force", is_flag=True, help="With --give-up: also after the switch. Changes that have not reached PostgreSQL are lost.")
@click.option("--way-back/--no-way-back", default=True, show_default=True, help="After a switch, the other server follows.")
@click.option(
    "--pause-limit",
    type=click.FloatRange(min=0, min_open=True, max=86_400),
    default=PAUSE_LIMIT_S,
    show_default=True,
    metavar="SECONDS",
    help="A switch that would stop writes for longer is undone.",
)
@click.option(
    "--postgres",
    "postgres_version",
    type=click.Choice(list(POSTGRES_VERSIONS)),
    help="The version of PostgreSQL that the new database behaves as.  [default: that of the cluster]",
)
@click.option("--skip", multiple=True, callback=_patterns, metavar="REGEX", help="Leave out the statements of the schema that match.")
@click.option("--accept-schema", is_flag=True, help="Go on although the two schemas differ.")
@click.option("--source-from-target", metavar="URL", help="How dsdb's nodes reach PostgreSQL.  [default: SOURCE]")
@click.option("--target-from-source", metavar="URL", help="How PostgreSQL reaches dsdb, for reverse replication.  [default: TARGET]")
@certs_dir_option
def migrate_command(
    source: str,
    target: str,
    copy_again: tuple[str, ...],
    force: bool,
    way_back: bool,
    pause_limit: float,
    postgres_version: str | None,
    skip: tuple[str, ...],
    accept_schema: bool,
    source_from_target: str | None,
    target_from_source: str | None,
    **flags: bool,
) -> None:
    """Move a running PostgreSQL database to dsdb, reversibly.

    SOURCE is postgresql://user@host/database, and TARGET dsdb://root@host:7432[/database].  Without options, the command copies roles,
    schema and rows, compares the tables, and leaves dsdb following.  After any interruption, run it again.

    Passwords come from ~/.pgpass, PGPASSWORD, DSDB_PASSWORD or the terminal.
    """
    chosen = [name for name in _ACTIONS if flags[name]]
    if len(chosen) > 1:
        raise click.UsageError(f"{' and '.join('--' + name.replace('_', '-') for name in chosen)} cannot be combined")
    if force and not flags["give_up"]:
        raise click.UsageError("--force belongs to --give-up")
    if copy_again and chosen not in ([], ["follow"], ["restart_way_back"]):
        raise click.UsageError(f"--copy-again and --{chosen[0].replace('_', '-')} cannot be combined")
    if source.startswith("dsdb://"):
        raise click.UsageError("SOURCE is a URL of dsdb. Name PostgreSQL first, also for --switch-back")
    if any(_WITH_PASSWORD.search(url or "") for url in (source, target, source_from_target, target_from_source)):
        click.echo("WARNING: other users of this machine can see a password in an argument. Put it into ~/.pgpass.", err=True)
    with _reported_errors(), contextlib.ExitStack() as exits:
        postgres = exits.enter_context(contextlib.closing(Server(libpq_form(source), is_dsdb=False, seen_by_peer=source_from_target)))
        dsdb = Server(libpq_form(target), is_dsdb=True, seen_by_peer=target_from_source and libpq_form(target_from_source))
        migration = exits.enter_context(contextlib.closing(Migration(postgres, dsdb, skip, postgres_version)))
        wishes = Wishes(has_way_back=way_back, pause_limit_s=pause_limit, accepts_schema=accept_schema)
        if flags["check"]:
            actions.check_only(migration, wishes)
            return
        with migration.locked():
            if flags["switch"] or flags["switch_back"]:
                actions.switch(migration, wishes, to_dsdb=flags["switch"])
            elif flags["finish"]:
                actions.finish(migration)
            elif flags["give_up"]:
                actions.give_up(migration, is_forced=force)
            else:
                actions.copy_and_compare(migration, wishes, copied_again=copy_again, restarts_way_back=flags["restart_way_back"])
        if flags["follow"]:
            actions.watch(migration, msgspec.structs.replace(wishes, accepts_schema=False))


@contextlib.contextmanager
def _reported_errors() -> Iterator[None]:
    """End the process with a message for an error.  SIGTERM and SIGHUP act as Ctrl-C, so that they undo a switch too."""
    is_main = threading.current_thread() is threading.main_thread()
    numbers = [getattr(signal, name) for name in ("SIGTERM", "SIGHUP") if is_main and hasattr(signal, name)]
    before = {number: signal.signal(number, signal.default_int_handler) for number in numbers if signal.getsignal(number) is signal.SIG_DFL}
    try:
        yield
    except KeyboardInterrupt:
        _end("\nInterrupted. Run the same command again to go on.", None, EXIT_INTERRUPTED)
    except (MigrationError, SqlError, InterfaceError) as error:
        is_lost = isinstance(error, ServerError) and error.is_lost
        message = str(error) if isinstance(error, MigrationError) else error.message
        _end(f"ERROR: {message}", error.hint, EXIT_NO_ANSWER if is_lost else EXIT_REFUSED)
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _end(message: str, hint: str | None, code: int) -> NoReturn:
    click.echo(f"{message}\nHINT: {hint}" if hint else message, err=True)
    sys.exit(code)
