"""Replaces references to the WINDOW clause by the window definitions.

    OVER w            the definition of w
    OVER (w …)        the definition of w with further clauses; WINDOW v AS (w …) works in the same way

Invariants:
- In the result no OVER refers to a window by name.  Definitions that no OVER uses are bound too, so that their errors are reported.
"""

from collections.abc import Callable, Mapping

from sqlglot import exp

from dsdb.sql.errors import UndefinedObjectError, WindowingError
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of, find, find_all

_PARTS = ("partition_by", "order", "spec")


def inline_windows(select: exp.Select, check: Callable[[exp.Expr], object]) -> exp.Select:
    """Replace all references to named windows in a SELECT, in place.  check: binds an expression of an unused definition.

    Raises: UndefinedObjectError, WindowingError.
    """
    defined: dict[str, exp.Window] = {}
    for window in select.args.get("windows") or ():
        if window.this.name in defined:
            raise WindowingError(f'window "{window.this.name}" is already defined', position=position_of(window))
        defined[window.this.name] = _inherit_clauses(window, defined)
    parts = (*select.expressions, *([select.args["order"]] if select.args.get("order") else ()))
    used = set()
    for window in [window for part in parts for window in find_all(part, exp.Window) if window.args.get("alias")]:
        used.add(window.args["alias"].name)
        complete = _inherit_clauses(window, defined)
        for name in _PARTS:
            window.set(name, complete.args.get(name))
        window.set("alias", None)
    for name in sorted(defined.keys() - used):
        for expression in (*defined[name].args["partition_by"], *_ordered(defined[name])):
            if find(expression, exp.Query) is None:
                check(expression)
    return select


def _ordered(window: exp.Window) -> list[exp.Expr]:
    order = window.args.get("order")
    return [] if order is None else [element.this for element in order.expressions]


def _inherit_clauses(window: exp.Window, defined: Mapping[str, exp.Window]) -> exp.Window:
    """Return a copy of a window with the clauses of the window that it refers to."""
    copied = copy_of(window)
    if not window.args.get("alias"):
        return copied
    name, position = window.args["alias"].name, position_of(window)
    base = defined.get(name)
    if base is None:
        raise UndefinedObjectError(f'window "{name}" does not exist', position=position)
    if "partition_by" in window.args:  # OVER (w …), not OVER w
        for part, words in (("partition_by", "PARTITION BY"), ("order", "ORDER BY")):
            if window.args.get(part) and (part == "partition_by" or base.args.get(part)):
                raise WindowingError(f'cannot override {words} clause of window "{name}"', position=position)
        if base.args.get("spec"):
            is_bare = not any(window.args.get(part) for part in _PARTS) and window.args.get("over")
            raise WindowingError(
                f'cannot copy window "{name}" because it has a frame clause',
                hint="Omit the parentheses in this OVER clause." if is_bare else None,
                position=position,
            )
    inherited = copy_of(base)
    for part in _PARTS:
        if inherited.args.get(part) and not copied.args.get(part):
            copied.set(part, inherited.args[part])
    return copied
