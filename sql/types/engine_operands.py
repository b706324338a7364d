"""Works with printed operands of the engine's SQL: evaluates them once, and reads their literals.

    once(lambda text: f"CASE WHEN {text} <> '' THEN {text} END", "lower(c1)")
        ─▶  invoke(lambda operand_0: CASE WHEN operand_0 <> '' THEN operand_0 END, lower(c1))

The engine evaluates each copy of an expression inside CASE.  `invoke` costs nothing measurable for each row.
"""

import re
from collections.abc import Callable

_LITERAL = re.compile(r"'(?:[^']|'')*'")


def once(body: Callable[..., str], *operands: str) -> str:
    """Print an expression that uses its operands several times.  body: prints it; it may use no other column, aggregate or sub-query."""
    if all(operand.isidentifier() for operand in operands):
        return body(*operands)
    names = [f"operand_{place}" for place in range(len(operands))]
    return f"invoke(lambda {', '.join(names)}: {body(*names)}, {', '.join(operands)})"


def literal_of(operand: str) -> str | None:
    """Return the text of a string literal; None for any other SQL."""
    return operand[1:-1].replace("''", "'") if _LITERAL.fullmatch(operand) else None
