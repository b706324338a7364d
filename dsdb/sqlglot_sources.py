"""Makes Python load sqlglot from its sources, because the parser subclasses its nodes.

The package sqlglotc puts compiled modules beside those sources.  Python prefers them, and their classes cannot be subclassed.  Released
versions of dsdb required that package, and pip leaves it installed at an upgrade.
"""

import sys
from collections.abc import Sequence
from functools import cache
from importlib.machinery import EXTENSION_SUFFIXES, SOURCE_SUFFIXES, FileFinder, ModuleSpec, SourceFileLoader
from types import ModuleType


class _SourceFinder:
    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """Find the source of a module of sqlglot; None for other modules."""
        if not path or not name.startswith("sqlglot."):
            return None
        return _finder_in(path[0]).find_spec(name, target)


@cache
def _finder_in(folder: str) -> FileFinder:
    return FileFinder(folder, (SourceFileLoader, SOURCE_SUFFIXES))


def prefer_sources() -> None:
    """Hide the compiled modules, unless the program uses some already: the two kinds do not work together."""
    if "sqlglot" not in sys.modules:
        sys.meta_path.insert(0, _SourceFinder())


def check_sources(module: ModuleType) -> None:
    """Raise ImportError if a module of sqlglot is compiled."""
    if (module.__file__ or "").endswith(tuple(EXTENSION_SUFFIXES)):
        raise ImportError("dsdb cannot use the compiled sqlglot: run `pip uninstall sqlglotc`, or import dsdb before sqlglot")
