"""`make reference`: rewrite the manual's lists of settings, functions, system tables, statements and commands from the code.

    definitions with their descriptions ─▶ Markdown ─▶ between `<!-- name: begin -->` and `<!-- name: end -->` of a page

Invariants:
- An entry without a description is an error.
- The text does not depend on the machine or on the width of a terminal.

Not here: the list of what dsdb lacks, which needs PostgreSQL (`tests.differential.completeness`).
"""

import argparse
import inspect
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

import click

from dsdb.cli.main import main as dsdb_command
from dsdb.cli.shell.backslash_commands import HELP
from dsdb.cli.shell.own_sql import OWN_FUNCTIONS, OWN_STATEMENTS, Entry
from dsdb.sql.catalog.cluster_settings import CLUSTER_SETTINGS, NEW_CLUSTER_VALUES, ClusterSetting, SettingKind
from dsdb.sql.catalog.virtual.system_definitions import SYSTEM_DEFINITIONS
from dsdb.sql.session.settings.kinds import INTEGER_MAX, SETTINGS, SPELLINGS, Setting

DOCS = Path(__file__).parents[1] / "docs"
_CODE_OR_MARKUP = re.compile(r"(`[^`]*`)|<(?=\w)|[*\\]")
_UNIT_KINDS = {"ms": "a time", "kB": "a size"}


def described(name: str, description: str | None) -> str:
    """Return a description as one line of Markdown.  Raises ValueError if it is missing."""
    if not description or description.isspace():
        raise ValueError(f"{name} has no description")
    return _CODE_OR_MARKUP.sub(lambda found: found[1] or f"&#{ord(found[0])};", " ".join(description.split()))


def _table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    first, *others = ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in (header, *rows)]
    return "\n".join([first, "|---" * len(header) + "|", *others])


def _code(*values: str) -> str:
    return ", ".join(f"`{value}`" if value else "empty" for value in values)


def _cluster_value(setting: ClusterSetting, value: float) -> str:
    if setting.kind is SettingKind.DURATION and value:
        for unit, seconds in (("d", 86_400), ("h", 3_600), ("min", 60)):
            if not value % seconds:
                return _code(f"{int(value) // seconds}{unit}")
    return _code(setting.spelled(value))


def _cluster_settings() -> Iterator[str]:
    rows = []
    for name, setting in sorted(CLUSTER_SETTINGS.items()):
        default, least, most = (_cluster_value(setting, value) for value in (setting.default, setting.least, setting.most))
        if name in NEW_CLUSTER_VALUES:
            default += f"; a new cluster sets {_cluster_value(setting, NEW_CLUSTER_VALUES[name])}"
        values = _code(*setting.words) or f"{least} to {most}{', or `0`' if setting.is_off_at_zero else ''}"
        rows.append((_code(name), default, values, described(name, setting.description)))
    yield _table(("setting", "default", "values", "meaning"), rows)


def _session_values(setting: Setting) -> str:
    if setting.type in ("integer", "real"):
        bounds = f"from {setting.least:g}" if setting.most >= INTEGER_MAX else f"{setting.least:g} to {setting.most:g}"
        return _UNIT_KINDS.get(setting.unit or "", bounds)
    return _code("on", "off") if setting.type == "bool" else _code(*(setting.allowed or setting.words)) or "a text"


def _grouped_settings(names: Iterable[str]) -> Iterator[str]:
    groups: dict[str, list[str]] = {}
    for name in names:
        setting = SETTINGS[name]
        groups.setdefault(described(name, setting.description), []).append(f"{name} = {setting.shown(setting.default) or repr('')}")
    yield _table(("meaning", "settings and their defaults"), [(meaning, _code(*values)) for meaning, values in groups.items()])


def _session_settings() -> dict[str, Iterable[str]]:
    rows, ignored, constants = [], [], []
    for name, setting in sorted(SETTINGS.items()):
        if setting.is_fixed or len(setting.allowed) == 1:
            constants.append(name)
        elif setting.description.startswith("Without effect"):
            ignored.append(name)
        else:
            default = _code(setting.shown(setting.default))
            rows.append((_code(SPELLINGS.get(name, name)), default, _session_values(setting), described(name, setting.description)))
    return {
        "session settings": [_table(("setting", "default", "values", "meaning"), rows)],
        "settings without effect": _grouped_settings(ignored),
        "constants": _grouped_settings(constants),
    }


def _system_tables() -> Iterator[str]:
    for name, table in SYSTEM_DEFINITIONS.items():
        yield f"### system.{name}"
        yield described(name, table.description)
        rows = [(_code(column.name), str(column.type).lower(), described(column.name, column.description)) for column in table.columns]
        yield _table(("column", "type", "meaning"), rows)


def _own_sql(entries: Mapping[str, Entry]) -> Iterator[str]:
    for name, entry in entries.items():
        link = ""
        if entry.page:
            title = (DOCS / entry.page.partition("#")[0]).read_text().splitlines()[0].removeprefix("# ")
            link = f" See [{title}](../{entry.page})."
        yield from (f"## {name}", f"```text\n{entry.syntax}\n```", described(name, entry.description) + link)


def command_entries(command: click.Command, path: str) -> Iterator[str]:
    """Yield the paragraphs about a command and its sub-commands."""
    ctx = click.Context(command)
    yield f"{'#' * max(len(path.split()), 2)} {path}"
    yield f"```text\n{path} {' '.join(command.collect_usage_pieces(ctx))}\n```"
    yield from (described(path, paragraph) for paragraph in inspect.cleandoc(command.help or "").split("\n\n"))
    rows = []
    for option in command.params:
        if isinstance(option, click.Option) and (record := option.get_help_record(ctx)):
            # click's record has the default and the bounds too, so it is not empty if the description is.
            rows.append((_code(record[0]), described(f"{path} {option.opts[0]}", option.help and record[1])))
    if rows:
        yield _table(("option", "meaning"), rows)
    if isinstance(command, click.Group):
        for name in command.list_commands(ctx):
            inner = command.get_command(ctx, name)
            assert inner is not None, name
            if inner.name != name and inner.name in command.commands:
                yield f"### {path} {name}\n\nAnother name for `{path} {inner.name}`."
            else:
                yield from command_entries(inner, f"{path} {name}")


def pages() -> Iterator[tuple[Path, str]]:
    """Yield each page with the text that it should have."""
    lists: dict[str, dict[str, Iterable[str]]] = {
        "operations/commands.md": {"commands": command_entries(dsdb_command, "dsdb")},
        "operations/settings.md": {"cluster settings": _cluster_settings(), **_session_settings()},
        "operations/shell.md": {"backslash commands": [f"```text\n{HELP}```"]},
        "sql/own-functions.md": {"functions": _own_sql(OWN_FUNCTIONS)},
        "sql/statements.md": {"statements": _own_sql(OWN_STATEMENTS)},
        "sql/system-tables.md": {"system tables": _system_tables()},
    }
    for page, parts in lists.items():
        text = (DOCS / page).read_text()
        for name, paragraphs in parts.items():
            begin, end = f"<!-- {name}: begin -->", f"<!-- {name}: end -->"
            text = "\n\n".join([text[: text.index(begin)] + begin, *paragraphs, text[text.index(end) :]])
        yield DOCS / page, text


def main() -> None:
    """Rewrite the generated lists of the manual."""
    argparse.ArgumentParser(description=main.__doc__).parse_args()
    for page, text in pages():
        page.write_text(text)


if __name__ == "__main__":
    main()
