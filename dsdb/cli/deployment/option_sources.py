"""Takes each option of a command from the first source that has it.

    --query-memory 2048  ─▶  DSDB_QUERY_MEMORY=2048  ─▶  query-memory = 2048 in the file of --config  ─▶  its default

Invariants:
- The options of the command are the only list of variables and keys.  Values from all sources pass the same checks.
- An error about a value names the variable or file that has it.
- An unknown key is an error.  An unknown variable only gives a warning, because other programs share the environment.
"""

import difflib
import os
import re
import tomllib
from collections.abc import Collection
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from dsdb.cli.certs_option import VARIABLES
from dsdb.low_level import VARIABLE as DISABLE_VARIABLE

PREFIX = "DSDB_"
CLIENT_VARIABLES = (*VARIABLES, "DSDB_URL", "DSDB_PASSWORD", "DSDB_EDITOR", "DSDB_PAGER", "DSDB_HISTORY")
"""Variables of the driver and the shell.  Nodes never read them, so an option of such a name has NODE_ in its variable."""
LISTS = ("join", "locality")
"""Options that are lists with commas on the command line.  A file may have an array or a table instead."""

_OF_KUBERNETES = re.compile(r"DSDB_(\w+_)?(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_[A-Z]+(_[A-Z]+)?)?)")
"""Kubernetes sets these for each service whose name begins with dsdb, such as DSDB_PORT=tcp://10.0.0.1:7432.  No option may match."""
_IGNORE = "DSDB_IGNORE_VARIABLES"
"""If this variable is set, no other one sets an option."""
_FILE = "dsdb.configuration_file"
"""Key of the file's path in the context's `meta`."""


def variable_of(key: str) -> str:
    """Return the environment variable of an option, given by its name without the leading dashes."""
    name = key.upper().replace("-", "_")
    return f"{PREFIX}NODE_{name}" if PREFIX + name in CLIENT_VARIABLES else PREFIX + name


def without_options() -> dict[str, str]:
    """Return this process's environment for a node that must not take options from it: DSDB_JOIN could lead it to a real cluster."""
    return {**os.environ, _IGNORE: "1"}


class ConfiguredCommand(click.Command):
    """A command whose options also come from the environment, and from a file that --config names."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._options = {_key_of(option): option for option in self.params if isinstance(option, click.Option)}
        """The options that a file may have, by key."""
        config = click.Option(
            ["--config"],
            type=click.Path(path_type=Path, dir_okay=False, exists=True),
            is_eager=True,
            expose_value=False,
            callback=self._read_file,
            help='TOML file with these options, such as store = "/var/lib/dsdb".  Variables such as DSDB_STORE override it.',
        )
        self.params.insert(0, config)
        assert not any(_OF_KUBERNETES.fullmatch(variable_of(key)) for key in self._options), list(self._options)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the options, and name the source of a bad value."""
        for option in self.params:
            option.envvar = None if _IGNORE in os.environ else variable_of(_key_of(option))
        if _IGNORE not in os.environ:
            self._warn_of_unknown_variables()
        try:
            return super().parse_args(ctx, args)
        except click.BadParameter as error:
            if error.param is not None and (source := _source_of(ctx, error.param)) is not None:
                error.param_hint = source
            raise

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command.  If it refuses its options, list those that the user does not see on the command line."""
        try:
            return super().invoke(ctx)
        except click.UsageError as error:
            named = [
                f"--{key} from {source}"
                for key, option in self._options.items()
                if (source := _source_of(ctx, option)) is not None and _is_about(error.message, key, ctx.params.get(option.name or ""))
            ]
            if named:
                raise click.UsageError(f"{error.message} ({'; '.join(named)})", ctx) from error
            raise

    def _read_file(self, ctx: click.Context, _: click.Parameter, path: Path | None) -> None:
        """Make the values of a file the defaults of the options."""
        if path is None:
            return
        try:
            table = tomllib.loads(path.read_text(encoding="utf-8-sig"))
        except OSError as error:
            raise click.UsageError(f"{path} cannot be read: {error.strerror}", ctx) from error
        except (tomllib.TOMLDecodeError, UnicodeDecodeError) as error:
            raise click.UsageError(f"{path} is not valid TOML: {error}", ctx) from error
        defaults = {}
        for key, value in table.items():
            if key not in self._options:
                hint = _did_you_mean(key.lower(), self._options) or "; the keys are the options of --help, without a [section]"
                raise click.UsageError(f"{path} has the unknown key {key!r}{hint}", ctx)
            try:
                defaults[self._options[key].name or ""] = _argument_of(self._options[key], value, path.parent)
            except ValueError as error:
                raise click.UsageError(f"Invalid value for {key} in {path}: {error}, not {value!r}.", ctx) from error
        ctx.default_map, ctx.meta[_FILE] = defaults, path

    def _warn_of_unknown_variables(self) -> None:
        known = [*(str(option.envvar) for option in self.params), DISABLE_VARIABLE]
        for name in sorted(os.environ):
            if name.startswith(PREFIX) and name not in (*known, *CLIENT_VARIABLES) and not _OF_KUBERNETES.fullmatch(name):
                hint = _did_you_mean(name.removeprefix(PREFIX), [one.removeprefix(PREFIX) for one in known], PREFIX)
                click.echo(f"WARNING: the variable {name} names no option and is ignored{hint}", err=True)


def _key_of(option: click.Parameter) -> str:
    return max(option.opts, key=len).removeprefix("--")


def _source_of(ctx: click.Context, option: click.Parameter) -> str | None:
    """Name the variable or the key that has set an option; None for the command line and for defaults."""
    source = ctx.get_parameter_source(option.name or "")
    if source is ParameterSource.ENVIRONMENT:
        return str(option.envvar)
    return f"{_key_of(option)} in {ctx.meta[_FILE]}" if source is ParameterSource.DEFAULT_MAP else None


def _is_about(message: str, key: str, value: object) -> bool:
    """Say whether an error names an option, or quotes a part of its value."""
    texts = value if isinstance(value, tuple) else (value,)
    parts = [part.strip() for text in texts if isinstance(text, str) for part in text.split(",")]
    return re.search(rf"--{key}(?![\w-])", message) is not None or any(part and part in message for part in parts)


def _argument_of(option: click.Option, value: object, directory: Path) -> object:
    """Return a value of the file as the command line would have it.  Raises ValueError with what was expected.

    directory: that of the file, where its relative paths begin.
    """
    if option.is_flag:
        if not isinstance(value, bool):
            raise ValueError("expected true or false")
        return value
    if option.multiple:
        return [_text_of(option, one, directory) for one in (value if isinstance(value, list) else [value])]
    if _key_of(option) in LISTS and isinstance(value, dict):
        value = [f"{name}={_text_of(option, one, directory)}" for name, one in value.items()]
    if _key_of(option) in LISTS and isinstance(value, list):
        return ",".join(_text_of(option, one, directory) for one in value)
    return _text_of(option, value, directory)


def _text_of(option: click.Option, value: object, directory: Path) -> str:
    if isinstance(option.type, click.Path):
        if not isinstance(value, str) or not value:
            raise ValueError("expected a path in quotes")
        return str(directory / value)
    if isinstance(value, bool) or not isinstance(value, str | int | float):
        is_number = isinstance(option.type, click.IntRange | click.FloatRange)
        raise ValueError("expected a number" if is_number else "expected a text in quotes")
    return str(value)


def _did_you_mean(word: str, known: Collection[str], prefix: str = "") -> str:
    close = difflib.get_close_matches(word, known, n=1)
    return f"; did you mean {prefix}{close[0]}?" if close else ""
