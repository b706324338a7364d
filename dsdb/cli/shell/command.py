"""`dsdb sql`: the shell.

-c, -e, -f or a pipe    run, stop at the first error, exit with 1
a terminal              a prompt (`prompt`)
"""

import io
import os
import sys
from collections.abc import Mapping
from typing import IO, TYPE_CHECKING, Any, NamedTuple

import click

from dsdb.cli.certs_option import certs_dir_option
from dsdb.cli.url_options import DEFAULT_URL, url_argument

if TYPE_CHECKING:
    from dsdb.cli.shell.backslash_commands import MetaCommands
    from dsdb.cli.shell.runner import Shell

FORMATS = ("table", "csv", "json", "arrow", "parquet", "markdown", "unaligned")


class PsqlFlags(NamedTuple):
    """The flags that the shell shares with psql.  commands_before_file: how many of `commands` precede -f."""

    commands: tuple[str, ...] = ()
    commands_before_file: int = 0
    variables: tuple[str, ...] = ()
    pset: tuple[str, ...] = ()
    field_separator: str = "|"
    output: str | None = None
    tuples_only: bool = False
    expanded: bool = False
    quiet: bool = False
    single_transaction: bool = False
    no_rc: bool = False


_NO_FLAGS = PsqlFlags()


class _OrderedCommand(click.Command):
    """Records where -f stands among the -c flags, which click does not tell."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        values, _, order = self.make_parser(ctx).parse_args(list(args))
        names = [each.name for each in order]
        if names.count("file") > 1:
            click.echo("WARNING: only the last -f is run; for several files, repeat -c '\\i FILE'", err=True)
        ctx.params["commands_before_file"] = names[: [*names, "file"].index("file")].count("commands")
        # Without a host, -h asks for help, as in all other commands.
        return super().parse_args(ctx, ["--help"] if "host" in names and not isinstance(values["host"], str) else args)


@click.command("sql", cls=_OrderedCommand)
@url_argument(allows_directory=True)
@click.option("-e", "--execute", "statements", multiple=True, metavar="SQL", help="Run this and exit; may be given several times.")
@click.option("-c", "--command", "commands", multiple=True, metavar="SQL", help="Like -e, but its statements are one transaction.")
@click.option("-f", "--file", "file", type=click.File("rb"), help="Run the statements of a file (- is standard input) and exit.")
@click.option(
    "--encoding", help="Encoding of the file or standard input, such as windows-1252.  Default: by the byte-order mark, else UTF-8."
)
@click.option("--format", "output_format", type=click.Choice(FORMATS), default="table", show_default=True, help="Format of results.")
@click.option("--dialect", help="The SQL of queries: postgresql, or duckdb.")
@click.option("-h", "--host", is_flag=False, flag_value="", help="Host, instead of the URL's.")
@click.option("-p", "--port", help="Port, instead of the URL's.")
@click.option("-U", "--username", "user", help="User, instead of the URL's.")
@click.option("-d", "--dbname", help="Database, instead of the URL's; or a whole URL.")
@click.option("-l", "--list", "lists", is_flag=True, help="List the databases and exit.")
@click.option("-1", "--single-transaction", is_flag=True, help="Run the whole script in one transaction.")
@click.option("-v", "--set", "variables", multiple=True, metavar="NAME=VALUE", help="Set a variable.")
@click.option("-A", "--no-align", is_flag=True, help="The same as --format unaligned.")
@click.option("--csv", is_flag=True, help="The same as --format csv.")
@click.option("-F", "--field-separator", default="|", help="Separator of the format unaligned.")
@click.option("-t", "--tuples-only", is_flag=True, help="Leave out the names of columns and the number of rows.")
@click.option("-x", "--expanded", is_flag=True, help="Show rows as lists of their columns.")
@click.option("-P", "--pset", multiple=True, metavar="NAME=VALUE", help="Set an option of results, as \\pset does.")
@click.option("-o", "--output", metavar="FILE", help="Write results to a file; .parquet and .arrow choose the format.")
@click.option("-q", "--quiet", is_flag=True, help="Leave out command tags and confirmations.")
@click.option("-X", "--no-psqlrc", "no_rc", is_flag=True, help="Do not run ~/.dsdbrc at the prompt.")
@certs_dir_option
def sql_command(
    url: str, statements: tuple[str, ...], file: IO[bytes] | None, encoding: str | None, output_format: str, **given: Any
) -> None:
    """Run SQL on a cluster, or type it at a prompt.

    URL is dsdb://user@host:7432/database, or the directory of an embedded node.
    """
    options = {name: given[name] for name in ("host", "port", "user", "dbname", "dialect") if given[name] is not None}
    if url == DEFAULT_URL and any(sign in options.get("dbname", "") for sign in ("://", "=")):
        url = options.pop("dbname")
    elif options.keys() & {"host", "port", "user"} and not {*":/@="} & {*url} and "dbname" not in options:
        url, options["dbname"] = DEFAULT_URL, url  # as in `psql -h host shop`
    statements = ("\\l", *statements) if given["lists"] else statements
    output_format = "csv" if given["csv"] else "unaligned" if given["no_align"] else output_format
    if output_format == "table" and (given["output"] or "").endswith((".parquet", ".arrow")):
        output_format = given["output"].rpartition(".")[2]
    if os.path.isfile(url) and ":" not in url:
        raise click.UsageError(f"{url} is a file. Run a script with -f, or query data with: dsdb sql :memory: -c \"SELECT * FROM '{url}'\"")
    flags = PsqlFlags(*[given[name] for name in PsqlFlags._fields])
    sys.exit(run_shell(url, statements=statements, file=file, output_format=output_format, encoding=encoding, options=options, flags=flags))


def run_shell(
    url: str,
    *,
    statements: tuple[str, ...],
    file: IO[bytes] | None,
    output_format: str,
    encoding: str | None = None,
    options: Mapping[str, Any] | None = None,
    flags: PsqlFlags = _NO_FLAGS,
) -> int:
    """Run the shell; return the exit code: 0, or 1 if a statement failed, 2 if there is no connection.  options: of `dsdb.connect`."""
    from dsdb.cli.shell.backslash_commands import MetaCommands
    from dsdb.cli.shell.runner import Shell, standard_streams
    from dsdb.cli.shell.statement_text import QuitShell, describe_error
    from dsdb.driver.target import parse_target
    from dsdb.errors import Error

    out, err = standard_streams()
    try:
        target = parse_target(url, **(options or {}))
        is_new = target.directory is not None and not os.path.exists(target.directory)
        shell = Shell(target, output_format=output_format, out=out, err=err)
    except Error as error:
        err.write(describe_error(error, "") + "\n")
        return 2
    if is_new and sys.stderr.isatty():
        err.write(f"new database in {os.path.abspath(url)}\n")
    meta = MetaCommands(shell)
    try:
        if not _apply_flags(shell, meta, flags):
            return 1
        if file is None and not (statements or flags.commands or sys.stdin.isatty()):
            file = sys.stdin.buffer
        if statements or flags.commands or file is not None:
            return 0 if _run_script(shell, meta, statements, file, encoding, flags) else 1
        if flags.single_transaction:
            raise click.UsageError("-1 needs -c, -e, -f or a pipe")
        from dsdb.cli.shell.prompt import run_prompt

        click.echo(f"{shell.connection.server_version}, node {shell.connection.node_id}. \\? for help.")
        run_prompt(shell, meta, runs_settings=not flags.no_rc)
    except QuitShell:
        pass
    except Error as error:
        err.write(describe_error(error, "") + "\n")
        return 1
    except OSError as error:
        if not isinstance(error, BrokenPipeError):  # otherwise the reader of our output has seen enough
            err.write(f"ERROR: the output cannot be written: {error.strerror or error}\n")
        # At exit Python would try to write its buffer again, and print a traceback.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    finally:
        shell.close()
        meta.close()
    return 0


def _apply_flags(shell: "Shell", meta: "MetaCommands", flags: PsqlFlags) -> bool:
    shell.is_expanded, shell.view.has_only_rows, shell.view.separator = flags.expanded, flags.tuples_only, flags.field_separator
    commands = [] if flags.output is None else [("o", flags.output)]
    for command, assignments in (("set", flags.variables), ("pset", flags.pset)):
        for name, _, value in (assignment.partition("=") for assignment in assignments):
            commands.append((command, f"{name} '" + value.replace("'", "''") + "'"))
    shell.is_quiet = True
    is_done = all(meta.commands[name](argument) for name, argument in commands)
    shell.is_quiet = flags.quiet
    return is_done


def _run_script(
    shell: "Shell", meta: "MetaCommands", statements: tuple[str, ...], file: IO[bytes] | None, encoding: str | None, flags: PsqlFlags
) -> bool:
    """Run -e, then -c and the file in their order, up to the first error.  Raises Error."""
    from dsdb.cli.shell.statement_text import QuitShell

    def run_command(text: str) -> bool:
        return meta.run(text.strip()) if text.lstrip().startswith("\\") else shell.run_together(text)

    if flags.single_transaction:
        shell.connection.execute("BEGIN")
        shell.is_single_transaction = True
    try:
        is_done = (
            all(shell.run_lines(io.StringIO(text + "\n"), meta.run) for text in statements)
            and all(map(run_command, flags.commands[: flags.commands_before_file]))
            and (file is None or meta.run_file(file, encoding))
            and all(map(run_command, flags.commands[flags.commands_before_file :]))
        )
    except QuitShell:
        is_done = True
    if is_done and flags.single_transaction:
        shell.connection.commit()
    return is_done
