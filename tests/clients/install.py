"""Installs the programs that tests use and that do not belong in the virtual environment, as far as this machine lets it.

python -m tests.clients.install [--long]        --long: also those that only the long tests use

Debian's packages need root, and npm's go to the virtual environment.  Tests skip what is missing.  They start their own servers, so the
services of newly installed packages are stopped and disabled.
"""

import importlib.metadata
import importlib.util
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).parents[2]
NODE_MODULES = ROOT / ".venv" / "node_modules"
JDBC = Path("/usr/share/java/postgresql.jar")
INSTALL_S = 600
NEWER_VARIABLE = "DSDB_POSTGRES_18"
_INSTALLED = Path(tempfile.gettempdir()) / "dsdb-postgres-18"
"""Outside the checkout, because the user `postgres` must be able to read it."""

_DEBIAN = {
    "postgresql": lambda: Path("/usr/lib/postgresql").exists(),
    "default-jdk-headless": lambda: shutil.which("javac"),
    "libpostgresql-jdbc-java": JDBC.exists,
    "npm": lambda: shutil.which("npm"),
    "pgbouncer": Path("/usr/sbin/pgbouncer").exists,
    "haproxy": Path("/usr/sbin/haproxy").exists,
}
"""Packages, and how to tell that each is there."""
_DEBIAN_LONG = {
    "chromium": lambda: shutil.which("chromium"),
    "libnss3-tools": lambda: shutil.which("certutil"),
    "iproute2": lambda: shutil.which("ip"),
    "e2fsprogs": lambda: shutil.which("mkfs.ext4"),
}
_SERVICES = ("postgresql", "pgbouncer", "haproxy")


def main() -> None:
    """Install what is missing."""
    wanted = _DEBIAN | (_DEBIAN_LONG if "--long" in sys.argv[1:] else {})
    missing = [name for name, is_there in wanted.items() if not is_there()]
    if missing and os.geteuid() == 0 and shutil.which("apt-get"):
        _run("apt-get", "update", "-qq")
        _run("apt-get", "install", "-qq", "--yes", "--no-install-recommends", *missing)
        for service in [name for name in _SERVICES if name in missing]:
            _run("invoke-rc.d", "--quiet", service, "stop")
            _run("update-rc.d", service, "disable")
    if shutil.which("npm") and not (NODE_MODULES / "pg-cursor").exists():
        _run("npm", "install", "--silent", "--no-audit", "--no-fund", "--prefix", str(NODE_MODULES.parent), "pg", "pg-cursor")
    find_newer(installs="--long" in sys.argv[1:])
    if importlib.util.find_spec("sqlglot"):  # CI also runs this before the virtual environment exists
        find_compiled_sqlglot(installs=True)


def find_compiled_sqlglot(*, installs: bool = False) -> Path | None:
    """Return a folder for Python's path with sqlglot and sqlglotc, which only some tests may see.  installs: get them with pip."""
    folder = ROOT / "build" / f"sqlglotc-{importlib.metadata.version('sqlglot')}-{sys.implementation.cache_tag}"
    if installs and not folder.exists():
        # The wheels of sqlglotc may lag behind sqlglot, so pip chooses the latest version that dsdb accepts and that has them.
        [accepted] = [each for each in importlib.metadata.requires("dsdb") or () if each.startswith("sqlglot")]
        options = ("--quiet", "--only-binary", ":all:", "--target", str(folder))
        _run(sys.executable, "-m", "pip", "install", *options, accepted.replace("sqlglot", "sqlglot[c]"))
    return folder if folder.exists() else None


def find_newer(*, installs: bool = False) -> Path | None:
    """Return the folder of the programs of PostgreSQL 18.  installs: get it from conda-forge, if there is micromamba."""
    if folder := os.environ.get(NEWER_VARIABLE):
        return Path(folder)
    if _INSTALLED.exists() and _INSTALLED.lstat().st_uid != os.geteuid():
        return None  # another user's programs
    if installs and not (_INSTALLED / "bin/initdb").exists() and shutil.which("micromamba"):
        _run(
            "micromamba", "create", "--yes", "--quiet", "--prefix", str(_INSTALLED), "--channel", "conda-forge", "postgresql=18", "pgvector"
        )
    return _INSTALLED / "bin" if (_INSTALLED / "bin/initdb").exists() else None


def _run(*command: str) -> None:
    environment = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
    try:
        done = subprocess.run(command, env=environment, stdout=subprocess.DEVNULL, timeout=INSTALL_S, check=False).returncode == 0
    except subprocess.TimeoutExpired, FileNotFoundError:
        done = False
    if not done:
        sys.stderr.write(f"failed: {' '.join(command)}; tests skip the programs that are missing\n")


if __name__ == "__main__":
    main()
