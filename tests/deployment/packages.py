"""`make packages`: install dsdb as its users do, and run the tutorial with each installation, outside the checkout.

    the commit ─▶ sdist ─▶ wheel ─┐
    its git URL ──────────────────┼─▶ a fresh environment for each Python ─▶ all files are there ─▶ docs/guides/tutorial.md
    the Dockerfile's files ───────┘

An environment has only what the package requires, in the newest versions.  The sdist and the wheel stay in build/packages.
Only the Dockerfile's files include uncommitted changes.  The exit code is 1 if an installation fails.
"""

import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

import click

from bench.sides.port import end_servers_on_sigterm
from bench.table import check_out
from tests.deployment.image_files import ROOT, copy_as_docker, missing_from
from tests.driver.manual_examples import PATIENCE_S, Terminal

SOURCES = ("wheel", "sdist", "git", "image")
PYTHONS = (sys.executable,)
BUILT = ROOT / "build" / "packages"


class InstalledTerminal(Terminal):
    """Runs the shell commands and the SQL of a page with the programs of another environment."""

    def __init__(self, environment: Path) -> None:
        super().__init__()
        self.programs = environment / "bin"
        self.launcher = (str(self.programs / "dsdb"),)

    def call(self, words: Sequence[str], text: str | None = None) -> tuple[int, str]:
        command = [*self.launcher, *words]
        done = subprocess.run(command, input=text or "", capture_output=True, text=True, timeout=PATIENCE_S, check=False)
        return done.returncode, done.stdout + done.stderr


def uv(*arguments: str | Path) -> None:
    subprocess.run([sys.executable, "-m", "uv", "--quiet", *arguments], check=True)


def requirements(sources: Sequence[str], scratch: Path) -> dict[str, str]:
    """Build what the sources need, and return what to install for each."""
    found = {"git": f"git+{ROOT.as_uri()}"}
    if "image" in sources:
        found["image"] = f"{copy_as_docker(scratch / 'image')}[kafka,opentelemetry,postgres]"
    if {"wheel", "sdist"} & set(sources):
        uv("build", "--clear", "--python", sys.executable, "--out-dir", BUILT, check_out("HEAD", scratch / "commit"))
        (wheel,), (sdist,) = BUILT.glob("*.whl"), BUILT.glob("*.tar.gz")
        found |= {"wheel": str(wheel), "sdist": str(sdist)}
    return {source: found[source] for source in sources}


def try_installation(requirement: str, python: str) -> str:
    """Install, and run the tutorial.  Return the version of Python."""
    with tempfile.TemporaryDirectory(prefix="dsdb-installed-") as folder, contextlib.chdir(folder):
        environment = Path(folder, "environment").resolve()
        uv("venv", "--python", python, environment)
        uv("pip", "install", "--python", environment, "--refresh-package", "dsdb", requirement)
        program = "import dsdb, platform; print(platform.python_version(), *dsdb.__path__)"
        version, package = subprocess.check_output([environment / "bin/python", "-c", program], text=True).strip().split(" ", 1)
        assert Path(package).is_relative_to(environment), f"dsdb is imported from {package}"
        assert not (missing := missing_from(Path(package))), f"the package lacks {sorted(missing)}"
        with contextlib.closing(InstalledTerminal(environment)) as terminal:
            terminal.read(ROOT / "docs/guides/tutorial.md")
    return version


@click.command()
@click.argument("sources", nargs=-1, type=click.Choice(SOURCES))
@click.option("--python", "pythons", multiple=True, default=PYTHONS, show_default=True, help="A version that uv can get, or a full path.")
def main(sources: tuple[str, ...], pythons: tuple[str, ...]) -> None:
    """Try the SOURCES, by default all, on each Python."""
    end_servers_on_sigterm()
    for name in [name for name in os.environ if name.startswith(("PYTHON", "DSDB_"))]:
        del os.environ[name]  # they could lead to the checkout, or to another cluster
    failures = 0
    with tempfile.TemporaryDirectory(prefix="dsdb-packages-") as scratch:
        for source, requirement in requirements(sources or SOURCES, Path(scratch)).items():
            for python in pythons:
                try:
                    click.echo(f"{source} on Python {try_installation(requirement, python)}: the tutorial runs")
                except (AssertionError, RuntimeError, subprocess.SubprocessError) as error:
                    click.echo(f"{source} on Python {python} fails: {error}")
                    failures += 1
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
