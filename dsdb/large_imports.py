"""Imports the code of a node or a command, which is some two thousand modules, and lets an embedded node leave out the rarely used ones.

    with deferrable_imports():
        from dsdb.backup.restoring import Restore

These are plain imports until `defer_imports` is called.  From then on each name is a stand-in.  Its first use imports the module, and
puts the real object in its place.  A stand-in supports calls, attributes, items, `in`, `isinstance` and annotations (a house rule).
Likewise, `deferrable_pattern` compiles a regular expression at its first use.

An import statement calls the `__import__` of its frame's builtins.  So `defer_imports` gives dsdb's folders a loader that runs the top
level of each module with a copy of the builtins, and the block replaces `__import__` in that copy.

Invariants:
- The program's builtins and import hooks never change.  In a module that another loader runs, the block has plain imports.
- A server defers nothing.  So no client waits for an import, and the node keeps running while pip replaces its files.
- No other module relies on the effects of importing a deferred one, such as the definition of an overload.
- Only one thread at a time imports deferred modules, and the process neither forks nor exits meanwhile.
"""

import atexit
import builtins
import functools
import gc
import importlib
import os
import re
import sys
import threading
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from importlib import machinery
from types import CodeType, FunctionType, ModuleType, SimpleNamespace
from typing import Any, AnyStr, cast

REST_S = 0.002
"""Pause after each import in the background, in which a statement can import what it needs."""

_importing = threading.RLock()
"""Held while a stand-in imports its module.  Two threads that enter a package by different modules could deadlock."""
_IS_COPY = "__dsdb_copy__"
"""The key that marks a module's own copy of the builtins."""
_is_deferring = False
_unresolved: deque["_StandIn"] = deque()
"""All stand-ins, until the thread in the background takes them."""

if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_importing.acquire, after_in_parent=_importing.release, after_in_child=_importing.release)


def import_without_collections(name: str) -> ModuleType:
    """Import a module.  Imports make objects that stay: collections among them find nothing, and would take a fifth of the time.

    Only for the processes of dsdb's commands, because it pauses the garbage collector.
    """
    if _is_imported(name):
        return sys.modules[name]
    was_enabled, modules = gc.isenabled(), len(sys.modules)
    if was_enabled:  # otherwise another thread may be about to enable it
        gc.disable()
    try:
        return importlib.import_module(name)
    finally:
        if len(sys.modules) > modules and not gc.get_freeze_count():
            # This moves all objects into the oldest generation, where they would otherwise arrive after two collections.
            gc.freeze()
            gc.unfreeze()
        if was_enabled:
            gc.enable()


@functools.cache
def defer_imports() -> None:
    """Make the modules that are imported from now on defer what they can."""
    from dsdb.low_level import Optimisation, is_allowed  # here, because `dsdb --help` does not need it

    global _is_deferring
    # An archive or a frozen program has finders of its own.
    _is_deferring = is_allowed(Optimisation.DEFERRED_IMPORTS) and __file__.endswith(".py") and os.path.isfile(__file__)
    if _is_deferring:
        for name, module in sys.modules.copy().items():
            if name.partition(".")[0] == "dsdb":
                _use_own_loader(module)


def _use_own_loader(module: ModuleType) -> None:
    """Have `_Loader` run the modules of a package."""
    for folder in vars(module).get("__path__", ()):
        sys.path_importer_cache[folder] = machinery.FileFinder(
            folder,
            (machinery.ExtensionFileLoader, machinery.EXTENSION_SUFFIXES),
            (_Loader, machinery.SOURCE_SUFFIXES),
            (machinery.SourcelessFileLoader, machinery.BYTECODE_SUFFIXES),
        )


class _Loader(machinery.SourceFileLoader):
    """Loads dsdb's modules so that they can defer imports."""

    def exec_module(self, module: ModuleType) -> None:
        _use_own_loader(module)
        code = self.get_code(module.__name__)
        assert code is not None, module
        _run_with_own_builtins(code, vars(module))


def _run_with_own_builtins(code: CodeType, names: dict[str, Any]) -> None:
    """Run the top level of a module with a copy of the builtins.  Its functions and classes get the real ones."""
    # A function keeps the builtins that its globals had when it was made.
    names["__builtins__"] = vars(builtins) | {_IS_COPY: True}
    top_level = FunctionType(code, names)
    names["__builtins__"] = vars(builtins)
    top_level()


class deferrable_imports:
    """Marks imports at the top of a module that may wait until their names are first used."""

    def __enter__(self) -> None:
        frame = sys._getframe(1)
        self._globals, self._builtins = frame.f_globals, frame.f_builtins
        if _IS_COPY in self._builtins:
            self._builtins["__import__"] = self._stand_ins

    def __exit__(self, *_: object) -> None:
        if _IS_COPY in self._builtins:
            self._builtins["__import__"] = builtins.__import__

    def _stand_ins(self, name: str, globals: Any = None, locals: Any = None, fromlist: Sequence[str] | None = (), level: int = 0) -> Any:
        """Stand for `__import__` within the block."""
        if not fromlist:
            # For `import a.b as c`, Python reads the attribute b of the result.
            module = sys.modules[name] if _is_imported(name) else _StandIn(self._globals, name, None)
            return SimpleNamespace(**{name.partition(".")[2]: module}) if "." in name else module
        known = vars(sys.modules[name]) if _is_imported(name) else {}
        return SimpleNamespace(**{each: known[each] if each in known else _StandIn(self._globals, name, each) for each in fromlist})


class _StandIn:
    """Stands for a module, or for a name in it.  Tables that were filled at import keep it for good."""

    __slots__ = ("_home", "_module", "_name", "_value")

    def __init__(self, home: dict[str, Any], module: str, name: str | None) -> None:
        self._home, self._module, self._name = home, module, name
        self._value: Any = None
        _unresolved.append(self)

    def __call__(self, /, *arguments: Any, **options: Any) -> Any:
        return self._resolve()(*arguments, **options)

    def __getattr__(self, name: str) -> Any:
        if self._value is None and name.startswith("__") and name not in ("__name__", "__qualname__", "__version__"):
            raise AttributeError(name)  # `typing` and `functools` probe their arguments
        return getattr(self._resolve(), name)

    def __getitem__(self, key: object) -> Any:
        return self._resolve()[key]

    def __contains__(self, key: object) -> bool:
        return key in self._resolve()

    def __instancecheck__(self, value: object) -> bool:
        return self._module in sys.modules and isinstance(value, self._resolve())

    def __or__(self, other: object) -> "_StandIn":
        """Allow unions in annotations."""
        return self

    __ror__ = __or__

    def _resolve(self) -> Any:
        if self._value is None:
            with _importing:
                module = __import__(self._module, fromlist=[self._name or "__name__"])
                self._value = module if self._name is None else getattr(module, self._name)
                self._home.update({name: self._value for name, value in self._home.copy().items() if value is self})
        return self._value


def deferrable_pattern[AnyStr: (bytes, str)](pattern: AnyStr, flags: int = 0) -> re.Pattern[AnyStr]:
    """Compile a regular expression, perhaps at its first use.  Use only the result's attributes: the functions of `re` may refuse it."""
    return cast("re.Pattern[AnyStr]", _DeferredPattern(pattern, flags)) if _is_deferring else re.compile(pattern, flags)


class _DeferredPattern:
    """Keeps each attribute of the compiled pattern that was read, so that later uses run no Python code."""

    def __init__(self, pattern: str | bytes, flags: int) -> None:
        self.pattern, self._flags = pattern, flags

    def __getattr__(self, name: str) -> Any:
        setattr(self, name, value := getattr(re.compile(self.pattern, self._flags), name))
        return value


def _is_imported(name: str) -> bool:
    return name in sys.modules and not getattr(sys.modules[name].__spec__, "_initializing", False)


@functools.cache
def import_deferred_soon(then: Callable[[], object]) -> None:
    """Import all deferred modules in a thread, once, and then call a function that makes libraries import theirs."""
    exits = threading.Event()

    def run() -> None:
        while _unresolved and not exits.is_set():
            modules = len(sys.modules)
            with suppress(ImportError, OSError):  # the first use will try again, and report it
                _unresolved.popleft()._resolve()
            if len(sys.modules) > modules:
                exits.wait(REST_S)
        if not exits.is_set():
            with _importing:
                then()

    thread = threading.Thread(target=run, name="dsdb-imports", daemon=True)
    thread.start()
    atexit.register(thread.join)
    atexit.register(exits.set)
