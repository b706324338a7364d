"""dsdb's own copy of sqlglot: the installed sources, loaded a second time under another name.

    from dsdb.sqlglot_copy import exp

The parser subclasses sqlglot's nodes.  The package sqlglotc puts compiled modules beside the sources, Python prefers them, and their
classes cannot be subclassed.  A program that embeds dsdb may want them, and may also change sqlglot's options, dialects and classes.

sqlglot's modules import each other by absolute names.  So the copy has builtins of its own, whose `__import__` stays in the copy.

Invariants:
- dsdb never imports `sqlglot` itself, and the copy shares no class, registry or logger with it.  Trees of the two do not mix.
- Python's import system stays as it is.  It sees only the entries of the copy in `sys.modules`.
- A module is loaded when one of its names is first imported from here.
"""

import builtins
import importlib.util
import logging
import os
import sys
import threading
from collections.abc import Sequence
from importlib.machinery import ExtensionFileLoader, ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType, SimpleNamespace
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from sqlglot import ErrorLevel as ErrorLevel
    from sqlglot import exp as exp
    from sqlglot import parse as parse
    from sqlglot.dialects.dialect import Dialect as Dialect
    from sqlglot.dialects.duckdb import DuckDB as DuckDB
    from sqlglot.dialects.postgres import Postgres as Postgres
    from sqlglot.errors import ParseError as ParseError
    from sqlglot.errors import SqlglotError as SqlglotError
    from sqlglot.expressions import Expr as Expr
    from sqlglot.expressions import Query as Query
    from sqlglot.generators.postgres import PostgresGenerator as PostgresGenerator
    from sqlglot.parser import binary_range_parser as binary_range_parser
    from sqlglot.parsers.duckdb import DuckDBParser as DuckDBParser
    from sqlglot.tokenizer_core import Token as Token
    from sqlglot.tokenizer_core import TokenType as TokenType

_EXPORTS = {
    "sqlglot": ("ErrorLevel", "exp", "parse"),
    "sqlglot.dialects.dialect": ("Dialect",),
    "sqlglot.dialects.duckdb": ("DuckDB",),
    "sqlglot.dialects.postgres": ("Postgres",),
    "sqlglot.errors": ("ParseError", "SqlglotError"),
    "sqlglot.expressions": ("Expr", "Query"),
    "sqlglot.generators.postgres": ("PostgresGenerator",),
    "sqlglot.parser": ("binary_range_parser",),
    "sqlglot.parsers.duckdb": ("DuckDBParser",),
    "sqlglot.tokenizer_core": ("Token", "TokenType"),
}
"""The names that dsdb uses, by their modules.  The imports above repeat them for type checkers."""

PREFIX = "dsdb_"
"""The copy of `sqlglot.parser` is `dsdb_sqlglot.parser`."""

_loading = threading.RLock()
"""Held while a module runs.  They import each other in cycles, so locks of single modules could deadlock."""
_loaded: dict[str, ModuleType] = {}
"""The modules that have run to their end, by their original names."""
_folders: dict[str, list[str]] = {}
"""The search path of each package, by its original name."""

# dsdb reports the faults of a statement itself, and the program's handlers are for its own use of sqlglot.
_SILENT = logging.Logger(f"{PREFIX}sqlglot")
_SILENT.disabled = True


def _load(name: str) -> ModuleType:
    """Return the copy of a module.  In a cycle of imports, it may still be running.  Raises ModuleNotFoundError."""
    if name in _loaded:
        return _loaded[name]
    package, _, last = name.rpartition(".")
    with _loading:
        parent = _load(package) if package else None
        if PREFIX + name not in sys.modules:
            _loaded[name] = _run(name)
            if parent is not None:
                setattr(parent, last, _loaded[name])
        return sys.modules[PREFIX + name]


def _find(name: str) -> ModuleSpec | None:
    package = name.rpartition(".")[0]
    return PathFinder.find_spec(name, _folders.get(package, [])) if package else importlib.util.find_spec(name)


def _run(name: str) -> ModuleType:
    """Run the source of a module in a new namespace."""
    if (original := _find(name)) is None or original.origin is None:
        raise ModuleNotFoundError(f"No module named {name!r}", name=name)
    loader: Any = original.loader
    if isinstance(loader, ExtensionFileLoader):
        folder, file = os.path.split(original.origin)
        loader = SourceFileLoader(name, os.path.join(folder, file.partition(".")[0] + ".py"))
    code = loader.get_code(name)

    _folders[name] = list(original.submodule_search_locations or ())
    module = sys.modules[PREFIX + name] = importlib.util.module_from_spec(ModuleSpec(PREFIX + name, None))
    vars(module).update(__file__=code.co_filename, __builtins__=_BUILTINS)
    try:
        exec(code, vars(module))
    except BaseException:
        del sys.modules[PREFIX + name]
        raise
    if "logger" in vars(module):
        vars(module)["logger"] = _SILENT
    return module


def _import(name: str, globals: Any = None, locals: Any = None, fromlist: Sequence[str] | None = (), level: int = 0) -> Any:
    """Stand for `__import__` in the modules of the copy."""
    if name == "importlib":
        return SimpleNamespace(import_module=_load)  # sqlglot uses it only for its own dialects and rules
    if name.partition(".")[0] != "sqlglot":
        return builtins.__import__(name, globals, locals, fromlist, level)
    module = _load(name)
    if not fromlist:
        return _load("sqlglot")
    for each in fromlist:
        if _folders[name] and not hasattr(module, each) and _find(f"{name}.{each}"):
            _load(f"{name}.{each}")
    return module


_BUILTINS = vars(builtins) | {"__import__": _import}

if not TYPE_CHECKING:  # which would then accept any name

    def __getattr__(name: str) -> object:
        for module, names in _EXPORTS.items():
            if name in names:
                globals()[name] = getattr(_load(module), name)
                return globals()[name]
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
