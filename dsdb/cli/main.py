"""The `dsdb` command and its sub-commands.  Each is imported only when it is called: `dsdb sql` loads no server."""

import gc
import importlib.abc
import os
import sys
import warnings
from typing import Any, NamedTuple

import click

from dsdb.cli.output_encoding import describe_unwritable
from dsdb.large_imports import import_without_collections


class _Command(NamedTuple):
    """Where a command is defined, and its line in the help."""

    module: str
    name: str
    summary: str


_COMMANDS = {
    "start": _Command("dsdb.cli.start", "start_command", "Start a node: found a cluster, restart its own, or join one."),
    "init": _Command("dsdb.cli.deployment.init", "init_command", "Found the cluster of nodes that were started with --wait-for-init."),
    "sql": _Command("dsdb.cli.shell.command", "sql_command", "Run SQL on a cluster, or type it at a prompt."),
    "import": _Command("dsdb.cli.import_export", "import_command", "Put rows of files into a table: all of them, or none."),
    "export": _Command("dsdb.cli.import_export", "export_command", "Write a table or the result of a query to a file."),
    "dump": _Command("dsdb.cli.import_export", "dump_command", "Write the schema and the rows of a database to a directory."),
    "migrate": _Command("dsdb.cli.migrate.command", "migrate_command", "Move a running PostgreSQL database to dsdb, reversibly."),
    "node": _Command("dsdb.cli.node_commands", "node_command", "List the nodes; drain, decommission or recommission one."),
    "range": _Command("dsdb.cli.range_commands", "range_command", "List the ranges of a cluster, look at one, spread those of a table."),
    "cert": _Command("dsdb.cli.cert", "cert_command", "Make certificates for TLS."),
    "debug": _Command("dsdb.cli.debug", "debug_group", "Look into a cluster, and repair what it cannot repair itself."),
    "demo": _Command("dsdb.cli.demo.command", "demo_command", "Start a cluster on this machine, load real data, and kill a node."),
}
"""In the order in which --help lists them."""
_NODE_COMMANDS = ("start", "demo")
"""The commands that run nodes, which needs Linux or macOS."""
_NOT_ON_WINDOWS = "Not available on Windows."


class _NoPandas(importlib.abc.MetaPathFinder):
    """Makes an import of pandas fail as if it were not installed."""

    def find_spec(self, fullname: str, path: object, target: object = None) -> None:
        if fullname == "pandas":
            raise ModuleNotFoundError("this command does not use pandas", name=fullname)


def _show_warning(message: Warning | str, *place: object, **others: object) -> None:
    """Print a warning without the line of source that has caused it."""
    click.echo(f"WARNING: {message}", err=True)


def _is_unavailable(name: str) -> bool:
    return name in _NODE_COMMANDS and sys.platform == "win32"


def _unavailable(name: str) -> click.Command:
    """Return a command that says that it does not work on Windows."""

    def refuse() -> None:
        raise click.ClickException("a node cannot run on Windows: start it on Linux or macOS, for instance in WSL")

    settings = {"ignore_unknown_options": True, "allow_extra_args": True}
    return click.Command(name, context_settings=settings, callback=refuse, help=_NOT_ON_WINDOWS)


def allocator_settings() -> dict[str, str]:
    """Return the environment variables for a node's Arrow, which reads them when it is imported.

    Its allocator would give freed memory back after a second, and the next large query would wait for the kernel to clear it again.
    A node releases memory itself when it grows or rests (`dsdb.cli.free_memory`).
    """
    from dsdb.low_level import Optimisation, is_allowed  # here, because `dsdb --help` does not need it

    return {"MIMALLOC_PURGE_DELAY": "30000"} if is_allowed(Optimisation.MALLOC_TUNING) else {}


def prepare_process(*, uses_pandas: bool, is_node: bool) -> None:
    """Set up a process of dsdb before it imports its command.

    pyarrow would import pandas at its first conversion: only the demo needs it, and it costs 0.3 s and 35 MiB.
    """
    warnings.showwarning = _show_warning
    # Products of matrices run in the event loop, which must not wait for other threads to be scheduled.
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    for name, value in allocator_settings().items() if is_node else ():
        os.environ.setdefault(name, value)
    if not uses_pandas:
        sys.meta_path.insert(0, _NoPandas())


class _LazyGroup(click.Group):
    def __call__(self, *arguments: Any, **options: Any) -> Any:
        """Run a command in a process of its own."""
        prepare_process(uses_pandas=sys.argv[1:2] == ["demo"], is_node=sys.argv[1:2] == ["start"])
        return super().__call__(*arguments, **options)

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except UnicodeEncodeError as error:
            raise click.ClickException(describe_unwritable(error)) from None

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(_COMMANDS)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands without importing them."""
        with formatter.section("Commands"):
            formatter.write_dl([(name, _NOT_ON_WINDOWS if _is_unavailable(name) else each.summary) for name, each in _COMMANDS.items()])

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in _COMMANDS:
            return None
        if _is_unavailable(cmd_name):
            return _unavailable(cmd_name)
        module, name, _ = _COMMANDS[cmd_name]
        command: click.Command = getattr(import_without_collections(module), name)
        if cmd_name == "start":
            gc.freeze()  # or the next two collections would visit all these objects, for a sixth of the start's time
        return command


@click.group(cls=_LazyGroup, context_settings={"help_option_names": ["-h", "--help"]})
@click.version_option(package_name="dsdb", prog_name="dsdb")
def main() -> None:
    """Run dsdb, a distributed SQL database."""
