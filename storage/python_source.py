"""Writes Python functions as source, and compiles them.  Codecs, expressions, plans and routines become such functions.

    source = Source("double", "row")                           def double(row):
    source.line(f"return 2 * row[{source.bind(7, 'at')}]")         return 2 * row[at_0]
    double = source.function()

Invariants:
- The text has only the shape of a computation.  Values, positions, functions and users' names are bound to variables of its closure.
- Equal texts share one code object, so each shape is compiled once.  Tracebacks and profilers show its lines.
"""

import itertools
import linecache
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, TypeAlias

LINES_MAX = 120
"""A longer function is continued in others.  Python compiles this many lines in some milliseconds, and holds the GIL meanwhile."""
DEPTH_MAX = 14
"""So is a function with more levels of indentation.  Python allows 20 nested loops and `try` statements."""
UNROLLED_MAX = 10
"""A function handles more items than this in a loop, because compiling an expression for each would take milliseconds."""
TEXTS_MAX = 4_096
"""Compiled texts in the cache.  The oldest is evicted."""
UNCOMPILED_CALLS = 2
"""Calls of a `LateFunction` before it is compiled.  Many plans run only once."""


_makers: dict[str, Callable[..., Any]] = {}
"""For each text, the function that takes the bound values and returns the closure."""
_numbers = itertools.count(1)
_recorded: ContextVar[list[str] | None] = ContextVar("recorded texts", default=None)

Case: TypeAlias = tuple[int, str, str]
"""The number of a form's field that says whether the case applies to an item, the test of a value, and the result."""


class Source:
    """The source of one function.  Its name, its parameters and all hints are words of dsdb, never of a user."""

    __slots__ = ("_header", "_indent", "_lines", "_locals", "_name", "_names", "_values")

    def __init__(self, name: str, parameters: str, *, is_async: bool = False) -> None:
        self._name, self._header = name, f"{'async ' if is_async else ''}def {name}({parameters}):"
        self._lines: list[str] = []
        self._indent = "    "
        self._names: list[str] = []
        self._values: list[object] = []
        self._locals = 0

    @property
    def is_full(self) -> bool:
        """Whether it is so long or deep that further work belongs in a function of its own."""
        return len(self._lines) >= LINES_MAX or len(self._indent) > 4 * DEPTH_MAX

    def bind(self, value: object, hint: str = "constant") -> str:
        """Return a new name by which the function reads a value."""
        name = f"{hint}_{len(self._names)}"
        self._names.append(name)
        self._values.append(value)
        return name

    def local(self, hint: str = "v") -> str:
        """Return the name of a new local variable."""
        self._locals += 1
        return f"{hint}{self._locals}"

    def line(self, text: str) -> None:
        """Add a statement."""
        self._lines.append(self._indent + text)

    def assign(self, expression: str, hint: str = "v") -> str:
        """Assign an expression to a new local variable, and return its name."""
        self._locals += 1
        self._lines.append(f"{self._indent}{hint}{self._locals} = {expression}")
        return f"{hint}{self._locals}"

    def each(self, items: str, forms: Sequence[tuple[Any, ...]], cases: Sequence[Case], otherwise: str) -> str:
        """Return the expression of a sequence that has a result for each item of another one, such as each value of a row.

        forms: a tuple for each item.  All expressions call the item {0}, and its form's fields {1}, {2} and so on.
        An item's result is that of the first case that its form has, and whose test holds.  The text depends only on the number of items.
        """
        text = "".join([f"{value} if {{{field}}} and {test} else " for field, test, value in cases]) + otherwise
        if len(forms) > UNROLLED_MAX:
            fields = [f"field{at}" for at in range(len(forms[0]))]
            return f"[{text.format('item', *fields)} for item, {tuple_of(fields)} in zip({items}, {self.bind(forms, 'forms')})]"
        given = [self.local("item") for _ in forms]
        self.line(f"{tuple_of(given)} = {items}")
        return tuple_of([text.format(item, *[self.bind(field, "field") for field in form]) for item, form in zip(given, forms)])

    def block(self, header: str) -> "Source":
        """Begin a compound statement, as in `with source.block("if rows"):`."""
        self._lines.append(f"{self._indent}{header}:")
        self._indent += "    "
        return self

    def __enter__(self) -> None:
        pass

    def __exit__(self, *_: object) -> None:
        if self._lines[-1].endswith(":"):
            self.line("pass")
        self._indent = self._indent[:-4]

    def function(self) -> Any:
        """Compile the function."""
        text = "\n".join([self._header, *self._lines])
        if (recorded := _recorded.get()) is not None:
            recorded.append(text)
        key = f"def make({', '.join(self._names)}):\n{text}"
        return (_makers.get(key) or _compile(key, self._name))(*self._values)


class LateFunction[A, R]:
    """A function that is written and compiled only if it is called often.  general: gives the same results more slowly."""

    __slots__ = ("_calls", "_compile", "_general", "compiled")

    def __init__(self, general: Callable[[A], R], compile_: Callable[[], Callable[[A], R]]) -> None:
        self._general, self._compile, self._calls = general, compile_, 0
        self.compiled: Callable[[A], R] | None = None
        """Generated code saves a call with `(late.compiled or late)(argument)`."""

    def __call__(self, argument: A) -> R:
        """Call the one or the other."""
        if self.compiled is None:
            self._calls += 1
            if self._calls <= UNCOMPILED_CALLS:
                return self._general(argument)
            self.compiled = self._compile()
        return self.compiled(argument)


def _compile(key: str, name: str) -> Callable[..., Any]:
    text = key.replace("\n", "\n    ") + f"\n    return {name}\n"
    file_name, scope = f"<generated {name} {next(_numbers)}>.py", dict[str, Any](__name__=__name__)
    exec(compile(text, file_name, "exec"), scope)
    linecache.cache[file_name] = (len(text), None, text.splitlines(keepends=True), file_name)
    if len(_makers) >= TEXTS_MAX:
        # Several threads may compile, so another may have evicted a text already.
        for old in list(_makers)[: TEXTS_MAX // 8]:
            if (evicted := _makers.pop(old, None)) is not None:
                linecache.cache.pop(evicted.__code__.co_filename, None)
    return _makers.setdefault(key, scope.pop("make"))


def tuple_of(expressions: Sequence[str]) -> str:
    """Return the expression of a tuple."""
    return f"({', '.join(expressions)}{',' if len(expressions) == 1 else ''})"


@contextmanager
def recorded_texts() -> Iterator[list[str]]:
    """Collect the texts of the functions that are compiled meanwhile, in this task and its threads."""
    texts: list[str] = []
    token = _recorded.set(texts)
    try:
        yield texts
    finally:
        _recorded.reset(token)
