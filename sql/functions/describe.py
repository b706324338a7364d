"""Prints all registered functions as Markdown, so that the tests of released versions can compare them."""

from dsdb.sql.functions import BY_NAME, FunctionKind, Overload
from dsdb.sql.functions.registry import TYPE_CODES, type_of_code

_SECTIONS = (
    (FunctionKind.SCALAR, "Functions and operators of values"),
    (FunctionKind.AGGREGATE, "Aggregates"),
    (FunctionKind.WINDOW, "Window functions"),
)
_PLACES = {(True, True): "rows and queries", (True, False): "rows; queries only over constants", (False, True): "queries"}
_SIGNS = {"neg": "-", "pos": "+"}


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
    if name[0].isidentifier() or not arguments:
        call = f"{name}({', '.join(arguments)})"
    else:
        call = f" {name} ".join(arguments) if len(arguments) == 2 else f"{name} {arguments[0]}"
    if name in _SIGNS:
        call = f"{_SIGNS[name]} {arguments[0]}"
    in_rows = overload.evaluate is not None or overload.has_effect
    in_duckdb = overload.duckdb is not None or overload.plain_function is not None or not in_rows
    place = _PLACES[in_rows, in_duckdb]
    return f"| `{call}` | {_shown(overload.result)} | {place} |".replace("||", "\\|\\|")


if __name__ == "__main__":
    print(describe())
