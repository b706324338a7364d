"""`dsdb sql`: the shell.

-e, -f or a pipe    run, stop at the first error, exit with 1
a terminal          a prompt (`prompt`)
"""

import io
import os
import sys
from typing import IO

import click

from dsdb.cli.certs_option import certs_dir_option
from dsdb.cli.url_options import url_argument

FORMATS = ("table", "csv", "json", "arrow", "parquet", "markdown")


@click.command("sql")
@url_argument(allows_directory=True)
@click.option("-e", "--execute", "statements", multiple=True, metavar="SQL", help="Run this and exit; may be given several times.")
@click.option("-f", "--file", "file", type=click.File("rb"), help="Run the statements of a file (- is standard input) and exit.")
@click.option(
    "--encoding", help="Encoding of the file or standard input, such as windows-1252.  Default: by the byte-order mark, else UTF-8."
)
@click.option("--format", "output_format", type=click.Choice(FORMATS), default="table", show_default=True, help="Format of results.")
@certs_dir_option
def sql_command(url: str, statements: tuple[str, ...], file: IO[bytes] | None, encoding: str | None, output_format: str) -> None:
    """Run SQL on a cluster, or type it at a prompt.

    URL is dsdb://user@host:7432/database, or the directory of an embedded node.
    """
    sys.exit(run_shell(url, statements=statements, file=file, output_format=output_format, encoding=encoding))


def run_shell(url: str, *, statements: tuple[str, ...], file: IO[bytes] | None, output_format: str, encoding: str | None = None) -> int:
    """Run the shell; return the exit code: 0, or 1 if a statement failed, 2 if there is no connection."""
    from dsdb.cli.shell.backslash_commands import MetaCommands
    from dsdb.cli.shell.runner import Shell, standard_streams
    from dsdb.cli.shell.script_text import script_lines
    from dsdb.cli.shell.statement_text import QuitShell, describe_error
    from dsdb.driver.target import parse_target
    from dsdb.errors import Error

    out, err = standard_streams()
    try:
        target = parse_target(url)
        is_new = target.directory is not None and not os.path.exists(target.directory)
        shell = Shell(target, output_format=output_format, out=out, err=err)
    except Error as error:
        err.write(describe_error(error, "") + "\n")
        return 2
    if is_new and sys.stderr.isatty():
        err.write(f"new database in {os.path.abspath(url)}\n")
    meta = MetaCommands(shell)
    try:
        if statements or file is not None:
            if not all(shell.run_lines(io.StringIO(text + "\n"), meta.run) for text in statements):
                return 1
            return 0 if file is None or shell.run_lines(script_lines(file, encoding), meta.run) else 1
        if not sys.stdin.isatty():
            return 0 if shell.run_lines(script_lines(sys.stdin.buffer, encoding), meta.run) else 1
        from dsdb.cli.shell.prompt import run_prompt

        click.echo(f"{shell.connection.server_version}, node {shell.connection.node_id}. \\? for help.")
        run_prompt(shell, meta)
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
