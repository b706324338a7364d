"""The source of released versions, from git's history.  All tests share one copy of each, because compiling it takes ten seconds."""

import subprocess
import tempfile
from contextlib import suppress
from pathlib import Path

ROOT = Path(__file__).parents[2]
SOURCES = ROOT / "build" / "releases"


def source_of(commit: str) -> Path:
    """Return the folder with a commit's package.  Raises CalledProcessError if this clone lacks the commit."""
    source = SOURCES / commit
    if not source.exists():
        packed = subprocess.run(["git", "-C", str(ROOT), "archive", commit, "dsdb", "sql", "storage"], stdout=subprocess.PIPE, check=True)
        SOURCES.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=SOURCES) as scratch:
            unpacked = Path(scratch) / commit
            unpacked.mkdir()
            subprocess.run(["tar", "-x", "-C", str(unpacked)], input=packed.stdout, check=True)
            with suppress(OSError):  # another test was faster
                unpacked.rename(source)
    return source
