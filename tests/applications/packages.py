"""Installs what a script of `make applications` names in its first lines.

    # needs: polars psycopg[binary]    PyPI, by uv, into the script's own environment
    # npm: pg-boss@10                  into that environment too; the runner links them into the working directory
    # conda: gitea                     conda-forge, by micromamba, into a temporary folder
    # apt: ruby ruby-pg                Debian, for the whole machine, which takes root

A script must have the first line, and a product any of them.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

_NEEDS = re.compile(r"^# (needs|npm|conda|apt): *(.*)$", re.MULTILINE)


class NotInstalledError(Exception):
    """Packages are missing and cannot be installed.  The text says which, and why."""


def packages_of(script: Path) -> dict[str, list[str]]:
    """Return the packages that a script names, by the word that begins their line."""
    return {source: names.split() for source, names in _NEEDS.findall(script.read_text())}


def install(script: Path, environment: Path, conda: Path) -> None:
    """Install the packages of a script.  Raises NotInstalledError.

    environment: gets `bin/python` and `node_modules`.  conda: gets conda-forge's programs in `bin`.
    """
    packages = packages_of(script)
    if missing := [name for name in packages.get("apt", ()) if not debian_version(name)]:
        _install_from_debian(missing)
    if (names := packages.get("conda")) and not (conda / "bin").exists():
        _run(["micromamba", "create", "--yes", "--quiet", "--prefix", conda, "--override-channels", "--channel", "conda-forge"], names)
    if names := packages.get("needs"):
        uv = [sys.executable, "-m", "uv", "--quiet"]
        if not (environment / "bin" / "python").exists():
            subprocess.run([*uv, "venv", "--python", sys.executable, environment], check=True)
        _run([*uv, "pip", "install", "--compile-bytecode", "--python", environment / "bin" / "python"], names)
    if names := packages.get("npm"):
        # The scripts of some packages report each installation.
        _run(["npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", environment], names)


def installed_version(script: Path, package: str, environment: Path, conda: Path) -> str:
    """Return the name and the version of one of a script's packages, after `install`."""
    source = next(source for source, names in packages_of(script).items() if package in names)
    name = re.split(r"(?<=.)[\[<>=@]", package)[0]
    if source == "apt":
        return f"{name} {debian_version(name)}"
    if source == "needs":
        code = f"from importlib.metadata import metadata; found = metadata({name!r}); print(found['Name'], found['Version'])"
        return subprocess.check_output([environment / "bin" / "python", "-c", code], text=True).strip()
    record = environment / "node_modules" / name / "package.json" if source == "npm" else next(conda.glob(f"conda-meta/{name}-[0-9]*"))
    return f"{name} {json.loads(record.read_text())['version']}"


def debian_version(name: str) -> str | None:
    """Return the upstream version of a Debian package, or None if it is not installed."""
    if not shutil.which("dpkg-query"):
        return None
    command = ["dpkg-query", "--show", "--showformat=${db:Status-Status} ${source:Upstream-Version}", name]
    status, _, version = subprocess.run(command, capture_output=True, text=True, check=False).stdout.partition(" ")
    return version.partition("+")[0] if status == "installed" else None


def _install_from_debian(names: list[str]) -> None:
    if os.geteuid() != 0 or not shutil.which("apt-get"):
        raise NotInstalledError(f"Debian's {' '.join(names)} is missing, and installing it takes root and apt-get")
    subprocess.run(["apt-get", "update", "-qq"], capture_output=True, check=False)
    _run(["apt-get", "install", "-y", "-qq", "--no-install-recommends"], names)


def _run(installer: list[str | Path], names: list[str]) -> None:
    if not shutil.which(installer[0]):
        raise NotInstalledError(f"{' '.join(names)} is missing, and installing it takes {installer[0]}")
    environment = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
    done = subprocess.run([*installer, *names], env=environment, capture_output=True, text=True, check=False)
    if done.returncode:
        raise NotInstalledError(f"installing {' '.join(names)} failed: {(done.stderr or done.stdout).strip()[-300:]}")
