"""Sets context variables for the length of a `with` statement, at a fifth of the cost of a generator under `contextmanager`."""

from contextvars import ContextVar, Token
from typing import Any


class ContextValues:
    """Some context variables, each with a value.  It may be entered once."""

    __slots__ = ("_tokens", "_values")

    def __init__(self, *values: tuple[ContextVar[Any], object]) -> None:
        self._values = values
        self._tokens: list[Token[Any]] = []

    def __or__(self, other: "ContextValues") -> "ContextValues":
        return ContextValues(*self._values, *other._values)

    def __enter__(self) -> None:
        for variable, value in self._values:
            self._tokens.append(variable.set(value))

    def __exit__(self, *_: object) -> None:
        for token in reversed(self._tokens):
            token.var.reset(token)
