"""Imports the code of a node or a command, which is some two thousand modules, without collecting garbage meanwhile."""

import gc
import importlib
from types import ModuleType


def import_without_collections(name: str) -> ModuleType:
    """Import a module.  Imports make objects that stay: collections among them find nothing, and would take a fifth of the time."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        return importlib.import_module(name)
    finally:
        if was_enabled:
            gc.enable()
