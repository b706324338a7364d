"""Prints the registered functions as Markdown: their names for users, in docs/sql/functions.md, or a complete list of overloads.

python -m dsdb.sql.functions.describe > docs/sql/functions.md
"""

import textwrap

from dsdb.sql.functions import BY_NAME, FunctionKind, Overload
from dsdb.sql.functions.registry import TYPE_CODES, type_of_code

_INTRODUCTION = """\
# Functions and operators

dsdb has [PostgreSQL's functions and operators](https://www.postgresql.org/docs/15/functions.html), except for the [absent](absent.md) ones.
It also has those of its [extensions](extensions.md), and many of PostgreSQL 16 to 18.

## What differs

- `txid_current()` and `pg_current_xact_id()` return a `bigint` that is unique, but not in the order of commits.
- `pg_postmaster_start_time()` is the start of the connected node.
- `pg_column_size` knows no compression, and counts `numeric`, `jsonb`, bits and arrays as their text.
- `setseed` repeats other values than in PostgreSQL, and no `DEFAULT` follows it.
- `pg_input_is_valid` and `pg_input_error_info` take a user's type only as a constant, and outside definitions.
- Functions that return `void` in PostgreSQL, such as `pg_advisory_lock`, return an empty text.

## Regular expressions

Most patterns run in linear time. Those with look-ahead, look-behind, back-references or word edges backtrack, and are slower. They may have
20,000 atoms (`2201B`). The search for one match may take 2 to 4 seconds, or a twentieth of that in constraints, indexes and joins
(`54000`). A repeated group takes some 500 bytes of memory for each character of the text (`53200`).

dsdb refuses (`0A000`) to return a text for which PostgreSQL may choose another: that of a repeated group, of any group if one is both
greedy and non-greedy, or of a backtracking pattern with a non-greedy quantifier before a greedy one. Write `(?:…)` for a group whose text
you do not need. Names of characters, as in `[[.hyphen.]]`, are refused too.

## Names

`\\df name` in psql shows the arguments of a function. These lists leave out functions that have a syntax of their own, return rows, have
effects, or read the session or the catalogue, and a few others, such as `to_json` and `array_sample`.
"""
_SECTIONS = (
    (FunctionKind.SCALAR, "Functions and operators of values"),
    (FunctionKind.AGGREGATE, "Aggregates"),
    (FunctionKind.WINDOW, "Window functions"),
)
_PLACES = {(True, True): "rows and queries", (True, False): "rows; queries only over constants", (False, True): "queries"}
_SIGNS = {"neg": "-", "pos": "+"}
_LINE_LENGTH = 140


def page() -> str:
    """Return the page as Markdown."""
    parts = [_INTRODUCTION]
    for kind, title in _SECTIONS:
        names = {_SIGNS.get(name, name) for name in BY_NAME if any(each.kind is kind and _is_listed(each) for each in BY_NAME[name])}
        listed = ", ".join(f"`{name}`" for name in sorted(names, key=lambda name: (name[0].isalpha(), name)))
        parts.append(f"### {title}\n\n{textwrap.fill(listed, _LINE_LENGTH, break_on_hyphens=False)}\n")
    return "\n".join(parts).rstrip()


def _is_listed(overload: Overload) -> bool:
    return not (overload.name.isupper() or overload.reads_catalog or overload.has_effect)


def describe() -> str:
    """Return a complete list of overloads as Markdown, in a fixed order, to compare versions."""
    parts = []
    for kind, title in _SECTIONS:
        parts.append(f"## {title}\n\n| call | result | runs in |\n|---|---|---|")
        for name in sorted(name for name in BY_NAME if not name.isupper()):
            parts += [_row(overload) for overload in BY_NAME[name] if overload.kind is kind]
        parts.append("")
    return "\n".join(parts)


def _shown(code: str) -> str:
    return type_of_code(code).general_name if code.removesuffix("[]") in TYPE_CODES else "any"


def _row(overload: Overload) -> str:
    arguments = [_shown(code) for code in overload.arguments]
    if overload.variadic:
        arguments[-1] += " …"
    name = overload.name
    if name[0].isalpha() or not arguments:
        call = f"{name}({', '.join(arguments)})"
    else:
        call = f" {name} ".join(arguments) if len(arguments) == 2 else f"{name} {arguments[0]}"
    if name in _SIGNS:
        call = f"{_SIGNS[name]} {arguments[0]}"
    in_rows = overload.evaluate is not None or overload.has_effect
    in_engine = overload.engine is not None or overload.plain_function is not None or not in_rows
    place = _PLACES[in_rows, in_engine]
    return f"| `{call}` | {_shown(overload.result)} | {place} |".replace("||", "\\|\\|")


if __name__ == "__main__":
    print(page())
