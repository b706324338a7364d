"""Keeps templates from copying long operands, so that the SQL of nested calls, and the engine's work, grow linearly.

    reverse(long)   ─▶   invoke(lambda shared_0: CASE WHEN strlen(shared_0) = length(shared_0) THEN reverse(shared_0) … END, long)

A template may therefore use an operand as often as it likes.  The engine makes copies too: it expands macros, and it binds the body of a
lambda more than once.

Invariants:
- The new lambda's body has only constants and its own parameters.  So it has no sub-query, which the engine would refuse there.

Not here: the copies that the binder makes (`dsdb.sql.ir.sharing`).
"""

import re
from collections.abc import Callable, Sequence

from dsdb.sql.types.engine_operands import Operand, invoked, typed

COPIED_CHARS_MAX = 120
"""Longest operand that may be copied.  The engine's optimiser does not look into lambdas, so short operands do without."""
FUSED_CHARS_MAX = 4_000
"""The same where a template builds on the parts of an operand, as for paths in JSONB and for plain DECIMALs.  A name has no parts."""

_MAY_HIDE_COPIES = re.compile(r"lambda |_[a-z]+\(|nullif\(")
"""Matches the beginning of a lambda or of a macro call.  All macros that dsdb calls have an underscore, except `nullif`."""


def with_shared_operands(template: Callable[[Sequence[Operand]], str], operands: Sequence[Operand]) -> str:
    """Print an operation that needs all its operands, so that the engine evaluates the long ones once."""
    text = template(operands)
    if len(text) <= COPIED_CHARS_MAX or not any(_is_copied(operand, text) for operand in operands):
        return text
    passed = {f"shared_{at}": operand for at, operand in enumerate(operands) if operand.value is None}
    names = [typed(f"shared_{at}", operand.type) if operand.value is None else operand for at, operand in enumerate(operands)]
    return invoked(template(names), passed)


def _is_copied(operand: Operand, text: str) -> bool:
    """Tell whether an operand is long, and the engine may get several copies of it from the SQL of an operation."""
    if len(operand) <= COPIED_CHARS_MAX or operand.value is not None or text == operand:
        return False
    count = text.count(operand)
    if _has_parts(text) or (_has_parts(operand) and count <= 1):
        return len(operand) > FUSED_CHARS_MAX
    return count > 1 or _MAY_HIDE_COPIES.search(text.partition(operand)[0]) is not None


def _has_parts(text: str) -> bool:
    return type(text) not in (str, Operand)
