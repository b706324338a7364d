"""The `dsdb` command and its sub-commands.  Each is imported only when it is called: `dsdb sql` loads no server."""

import gc
import importlib
import importlib.abc
import os
import sys
import warnings
from typing import Any

import click

_COMMANDS = {
    "start": ("dsdb.cli.start", "start_command"),
    "init": ("dsdb.cli.deployment.init", "init_command"),
    "sql": ("dsdb.cli.shell.command", "sql_command"),
    "import": ("dsdb.cli.import_export", "import_command"),
    "export": ("dsdb.cli.import_export", "export_command"),
    "dump": ("dsdb.cli.import_export", "dump_command"),
    "migrate": ("dsdb.cli.migrate.command", "migrate_command"),
    "node": ("dsdb.cli.node_commands", "node_command"),
    "range": ("dsdb.cli.range_commands", "range_command"),
    "cert": ("dsdb.cli.cert", "cert_command"),
    "debug": ("dsdb.cli.debug", "debug_group"),
    "demo": ("dsdb.cli.demo.command", "demo_command"),
}
"""Name → module and object, in the order in which --help lists them."""
_NODE_COMMANDS = ("start", "demo")
"""The commands that run nodes, which needs Linux or macOS."""


class _NoPandas(importlib.abc.MetaPathFinder):
    """Makes an import of pandas fail as if it were not installed."""

    def find_spec(self, fullname: str, path: object, target: object = None) -> None:
        if fullname == "pandas":
            raise ModuleNotFoundError("this command does not use pandas", name=fullname)


def _show_warning(message: Warning | str, *place: object, **others: object) -> None:
    """Print a warning without the line of source that has caused it."""
    click.echo(f"WARNING: {message}", err=True)


def _unavailable(name: str) -> click.Command:
    """Return a command that says that it does not work on Windows."""

    def refuse() -> None:
        raise click.ClickException("a node cannot run on Windows: start it on Linux or macOS, for instance in WSL")

    settings = {"ignore_unknown_options": True, "allow_extra_args": True}
    return click.Command(name, context_settings=settings, callback=refuse, help="Not available on Windows.")


def prepare_process(*, uses_pandas: bool) -> None:
    """Set up a process of dsdb before it imports its command.

    pyarrow would import pandas at its first conversion: only the demo needs it, and it costs 0.3 s and 35 MiB.
    """
    warnings.showwarning = _show_warning
    # Products of matrices run in the event loop, which must not wait for other threads to be scheduled.
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    if not uses_pandas:
        sys.meta_path.insert(0, _NoPandas())


class _LazyGroup(click.Group):
    def __call__(self, *arguments: Any, **options: Any) -> Any:
        """Run a command in a process of its own."""
        prepare_process(uses_pandas=sys.argv[1:2] == ["demo"])
        return super().__call__(*arguments, **options)

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(_COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in _COMMANDS:
            return None
        if cmd_name in _NODE_COMMANDS and sys.platform == "win32":
            return _unavailable(cmd_name)
        module, name = _COMMANDS[cmd_name]
        # Imports make objects that stay: collections among them find nothing, and took a fifth of the processor time of a node's start.
        gc.disable()
        try:
            command: click.Command = getattr(importlib.import_module(module), name)
            if cmd_name == "start":
                gc.freeze()  # or the next two collections would visit all these objects, for a sixth of the start's time
        finally:
            gc.enable()
        return command


@click.group(cls=_LazyGroup, context_settings={"help_option_names": ["-h", "--help"]})
@click.version_option(package_name="dsdb", prog_name="dsdb")
def main() -> None:
    """Run dsdb, a distributed SQL database."""
