"""The functions with effects (`Overload.has_effect`), which the row executor awaits for each row."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, TypeAlias

from dsdb.sql.execute.services import Execution

Effect: TypeAlias = Callable[[Execution, Sequence[Any]], Awaitable[Any]]
"""Takes the values of the arguments, also NULLs, and returns the result."""

EFFECTS: dict[str, Effect] = {}
"""By the key of their overload."""
