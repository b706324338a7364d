"""Copies of stores that are open, as a crash would leave them."""

import contextlib
import shutil
from pathlib import Path


def copy_open_store(directory: Path, copy: Path) -> Path:
    """Copy a store without its staged files.  RocksDB deletes obsolete files in the background, so a listed file may be gone."""
    copy.mkdir()
    for path in filter(Path.is_file, directory.iterdir()):
        with contextlib.suppress(FileNotFoundError):
            shutil.copy2(path, copy)
    return copy
