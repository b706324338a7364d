"""Installs what a script of `make applications` names in its first lines.

    # needs: polars psycopg[binary]    PyPI, by uv, into the script's own environment
    # npm: pg-boss@10                  into that environment too; the runner links them into the working directory
    # conda: gitea                     conda-forge, by micromamba, into a temporary folder; with `python=…`, the environment uses that
    # apt: ruby ruby-pg                Debian, for the whole machine, which takes root

A script must have the first line, and a product any of them.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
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
            python = conda / "bin" / "python" if any(name.startswith("python=") for name in packages.get("conda", ())) else sys.executable
            subprocess.run([*uv, "venv", "--clear", "--python", python, environment], check=True)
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


def unpack_from_debian(names: list[str], folder: Path, *, is_backport: bool = False) -> str:
    """Unpack packages into a folder, install what they depend on, and return the first one's version.  Raises NotInstalledError.

    Their own scripts do not run, so they start no service and create no database, and two versions can stand side by side.
    """
    if not (folder / "version").exists():
        with tempfile.TemporaryDirectory(prefix="dsdb-debian-") as temporary:
            _update_from_debian(names)
            options = _backports_options(Path(temporary)) if is_backport else []
            _run(["env", "--chdir", temporary, "apt-get", *options, "download"], names)
            folder.mkdir(parents=True, exist_ok=True)
            archives = [next(Path(temporary).glob(f"{name}_*.deb")) for name in names]
            for archive in archives:
                _run(["apt-get", "satisfy", "-y", "-qq", "--no-install-recommends"], [_field_of(archive, "Depends")])
                subprocess.run(["dpkg-deb", "--extract", archive, folder], check=True)
            (folder / "version").write_text(re.split("[-+]", _field_of(archives[0], "Version").split(":")[-1])[0])
    return (folder / "version").read_text()


def _field_of(archive: Path, name: str) -> str:
    return subprocess.check_output(["dpkg-deb", "--field", archive, name], text=True).strip()


def _backports_options(folder: Path) -> list[str]:
    """Return options that make apt-get use the backports at this machine's mirror.  The machine's own sources stay as they are."""
    targets = subprocess.check_output(["apt-get", "indextargets", "--format", "$(REPO_URI) $(CODENAME)", "Label: Debian"], text=True)
    if not targets:
        raise NotInstalledError("this machine has no mirror of Debian, whose backports are needed")
    (folder / "sources.list").write_text(f"deb {min(targets.splitlines())}-backports main\n")
    (folder / "lists/partial").mkdir(parents=True)
    places = {"Etc::SourceList": folder / "sources.list", "Etc::SourceParts": "-", "State::Lists": folder / "lists", "Cache": folder}
    options = [f"--option=Dir::{name}={place}" for name, place in places.items()]
    _run(["apt-get", *options, "update"], [])
    return options


def _install_from_debian(names: list[str]) -> None:
    _update_from_debian(names)
    _run(["apt-get", "install", "-y", "-qq", "--no-install-recommends"], names)


def _update_from_debian(names: list[str]) -> None:
    if os.geteuid() != 0 or not shutil.which("apt-get"):
        raise NotInstalledError(f"Debian's {' '.join(names)} is missing, and installing it takes root and apt-get")
    subprocess.run(["apt-get", "update", "-qq"], capture_output=True, check=False)


def _run(installer: list[str | Path], names: list[str]) -> None:
    if not shutil.which(installer[0]):
        raise NotInstalledError(f"{' '.join(names)} is missing, and installing it takes {installer[0]}")
    environment = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
    done = subprocess.run([*installer, *names], env=environment, capture_output=True, text=True, check=False)
    if done.returncode:
        raise NotInstalledError(f"installing {' '.join(names)} failed: {(done.stderr or done.stdout).strip()[-300:]}")
