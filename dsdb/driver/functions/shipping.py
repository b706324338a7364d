"""Collects the source of a function and of its dependencies.

    module ─▶ import        function or class of a library ─▶ from … import        own function ─▶ its source        constant ─▶ a literal

Type hints and decorators are left out.  The wrapper that a decorator has made is a function like others, which uses the wrapped one.
"""

import ast
import builtins
import contextlib
import datetime
import decimal
import dis
import inspect
import math
import re
import sys
from collections.abc import Iterator
from types import CodeType, FunctionType, ModuleType
from typing import Any

from dsdb.errors import ProgrammingError

SOURCE_CHARS_MAX = 1 << 18
"""Each query sends its functions to the nodes that run it."""
_GIVEN = ("plpy", "SD", "GD")
"""Names that the languages define for functions."""
_RESERVED = ("args",)
"""Names that the function's language defines and the generated body needs."""


def source_with_uses(function: FunctionType, name: str) -> str:
    """Return statements that define a function under a name.  Raises ProgrammingError."""
    shipment = _SourceBundle()
    shipment.add_function(name, function)
    text = "\n".join([*sorted(shipment.imports), *shipment.definitions])
    if len(text) > SOURCE_CHARS_MAX:
        raise ProgrammingError(f"{function.__name__} and its constants have {len(text):,} characters: put large data into a table")
    return text


class _SourceBundle:
    def __init__(self) -> None:
        self.imports: set[str] = set()
        self.definitions: list[str] = []
        self._values: dict[str, object] = {}

    def add_function(self, name: str, function: FunctionType) -> None:
        """Add the definition of a function, after those of its dependencies."""
        self._values[name] = function
        tree, user = _definition(function), function.__code__.co_name
        tree.args.defaults = [self._default(value, user) for value in function.__defaults__ or ()]
        by_name = function.__kwdefaults__ or {}
        tree.args.kw_defaults = [self._default(by_name[each.arg], user) if each.arg in by_name else None for each in tree.args.kwonlyargs]
        tree.name = name
        text, known = ast.unparse(tree), _visible(function)
        for used in _outer_names(compile(text, user, "exec", dont_inherit=True)):
            if used in known:
                self._add(used, known[used], user)
                self.imports.update(_submodules(tree, used, known[used]))
            elif not hasattr(builtins, used) and used not in _GIVEN:
                raise ProgrammingError(f"{user} uses {used}, which is not defined")
        self.definitions.append(text)

    def _default(self, value: object, user: str) -> ast.expr:
        return ast.parse(self._literal(value, f"a default of {user}"), mode="eval").body

    def _add(self, name: str, value: Any, user: str) -> None:
        if name in _RESERVED or self._values.get(name, value) is not value:
            raise ProgrammingError(f"{user} uses {name}, which has another meaning in the same function of the database: rename it")
        if name in self._values:
            return
        self._values[name] = value
        if isinstance(value, ModuleType) and value.__name__ != "__main__":
            self.imports.add(f"import {value.__name__}" + (f" as {name}" if name != value.__name__ else ""))
        elif (place := _place_in_library(value)) is not None:
            self.imports.add(f"from {place[0]} import {place[1]}" + (f" as {name}" if name != place[1] else ""))
        elif isinstance(value, FunctionType):
            self.add_function(name, value)
        else:
            self.definitions.append(f"{name} = {self._literal(value, f'{name}, which {user} uses,')}")

    def _literal(self, value: Any, what: str) -> str:
        kind = type(value)
        if kind is float and not math.isfinite(value):
            return f"float('{value}')"
        if value is None or kind in (bool, int, float, str, bytes):
            return repr(value)
        if kind is dict:
            return "{" + ", ".join([f"{self._literal(key, what)}: {self._literal(item, what)}" for key, item in value.items()]) + "}"
        if kind in (list, tuple, set, frozenset):
            items = [self._literal(item, what) for item in value]
            text = f"[{', '.join(items if kind in (list, tuple) else sorted(items))}]"
            return text if kind is list else f"{kind.__name__}({text})"
        if kind is re.Pattern:
            self.imports.add("import re as _re")
            return f"_re.compile({value.pattern!r}, {value.flags})"
        is_naive = kind in (datetime.date, datetime.time, datetime.datetime, datetime.timedelta) and not getattr(value, "tzinfo", None)
        if is_naive or kind is decimal.Decimal:
            self.imports.add(f"import {kind.__module__} as _{kind.__module__}")
            return f"_{value!r}" if is_naive else f"_decimal.{value!r}"
        raise ProgrammingError(f"{what} is or contains a {kind.__name__}, which cannot be sent as source: make it within the function")


def _definition(function: FunctionType) -> ast.FunctionDef:
    """Parse a function, and remove its decorators and type hints."""
    name = function.__code__.co_name
    try:
        lines = inspect.getsource(function.__code__)
    except OSError:
        raise ProgrammingError(f"the source of {name} cannot be found: define it in a file or a notebook") from None
    # Removing the indentation would change strings of several lines.
    is_indented = lines[0].isspace()
    tree = None if name == "<lambda>" else ast.parse("if True:\n" * is_indented + lines).body[0]
    tree = tree.body[0] if isinstance(tree, ast.If) else tree
    if not isinstance(tree, ast.FunctionDef):
        raise ProgrammingError(f"{name} cannot be sent: define it with def, and without async")
    nested = [node for node in ast.walk(tree) if isinstance(node, ast.Global | ast.Nonlocal)]
    if any(isinstance(node, ast.Global) or set(node.names) & set(function.__code__.co_freevars) for node in nested):
        raise ProgrammingError(f"{name} assigns to a variable outside of it, which the database does not share with this program")
    tree.decorator_list, tree.returns = [], None
    for node in ast.walk(tree.args):
        if isinstance(node, ast.arg):
            node.annotation = None
    return tree


def _visible(function: FunctionType) -> dict[str, Any]:
    """Return the variables around a function."""
    known = dict(function.__globals__)
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or ()):
        with contextlib.suppress(ValueError):  # it has no value yet
            known[name] = cell.cell_contents
    return known


def _outer_names(code: CodeType) -> Iterator[str]:
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            yield from (step.argval for step in dis.get_instructions(inner) if step.opname == "LOAD_GLOBAL")
            yield from _outer_names(inner)


def _submodules(tree: ast.AST, name: str, value: object) -> Iterator[str]:
    """Yield the imports that `xml.dom.minidom.parse` needs beside that of `xml`."""
    for node in ast.walk(tree):
        first, _, rest = ast.unparse(node).partition(".") if isinstance(node, ast.Attribute) else ("", "", "")
        if first == name and isinstance(value, ModuleType) and f"{value.__name__}.{rest}" in sys.modules:
            yield f"import {value.__name__}.{rest} as _"


def _place_in_library(value: object) -> tuple[str, str] | None:
    """Return the module and the name of a function or class that the standard library or an installed package has."""
    module, name = getattr(value, "__module__", None) or type(value).__module__, getattr(value, "__name__", None)
    if not isinstance(name, str) or getattr(sys.modules.get(module), name, None) is not value:
        return None
    file = getattr(sys.modules[module], "__file__", None) or ""
    is_installed = module != "__main__" and ("site-packages" in file or "dist-packages" in file)
    return (module, name) if is_installed or module.partition(".")[0] in sys.stdlib_module_names else None
