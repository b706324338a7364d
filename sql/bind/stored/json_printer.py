"""Prints the syntax of SQL/JSON, for `expression_printer`."""

from collections.abc import Iterator
from typing import Protocol

from sqlglot import exp

from dsdb.sql.parse.dialect.json_nodes import Formatted, JsonCall, JsonColumn, JsonMember, NestedColumns, PassedValue
from dsdb.sql.text.names import quoted_text

JSON_NODES = (JsonCall, Formatted, JsonMember, PassedValue, JsonColumn, NestedColumns)
_ORDER = (
    *("query", "order", "nulls", "unique", "kind", "path_name", "passing", "columns", "returning", "format"),
    *("path", "wrapper", "quotes", "on_empty", "on_error"),
)


class Printer(Protocol):
    """Prints the parts of a node (implemented by `ExpressionPrinter`)."""

    def text(self, node: exp.Expr) -> str:
        """Print an expression."""

    def query(self, node: exp.Expr) -> str:
        """Print a query."""

    def name(self, node: exp.Expr) -> str:
        """Print an identifier."""

    def type_name(self, node: exp.Expr) -> str:
        """Print a type."""


def json_text(node: exp.Expr, printer: Printer) -> str:
    """Print one of JSON_NODES."""
    args = node.args
    match node:
        case Formatted():
            return f"{printer.text(node.this)} {args['format']}"
        case JsonMember():
            return f"{printer.text(node.this)} : {printer.text(node.expression)}"
        case PassedValue():
            return f"{printer.text(node.this)} AS {printer.name(node.expression)}"
        case NestedColumns():
            return " ".join([f"NESTED PATH {quoted_text(args['path'].name)}", *_clauses(node, printer, "path")])
        case JsonColumn():
            type_ = [printer.type_name(args["returning"])] if args.get("returning") else []
            return " ".join([printer.name(node.this), *type_, *_clauses(node, printer, "returning")])
    values = ", ".join(map(printer.text, node.expressions))
    return f"{node.name.upper()}({' '.join(filter(None, [values, *_clauses(node, printer)]))})"


def _clauses(node: exp.Expr, printer: Printer, left_out: str = "") -> Iterator[str]:
    for name in _ORDER:
        if name == left_out or not (value := node.args.get(name)):
            continue
        match name:
            case "query":
                yield printer.query(value)
            case "order":
                yield printer.text(value)
            case "path_name":
                yield f"AS {printer.name(value)}"
            case "passing":
                yield f"PASSING {', '.join(map(printer.text, value))}"
            case "columns":
                yield f"COLUMNS ({', '.join(map(printer.text, value))})"
            case "returning":
                yield f"RETURNING {printer.type_name(value)}"
            case "path":
                yield f"PATH {quoted_text(value.name)}"
            case "on_empty" | "on_error":
                default = "" if value.expression is None else f" {printer.text(value.expression)}"
                yield f"{value.name}{default} {name.replace('_', ' ').upper()}"
            case _:
                yield value
