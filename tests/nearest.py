"""Prints the tests nearest to the files that differ from a commit, for `make check`.

    python -m tests.nearest [COMMIT]

A changed test or golden script of statements is near itself.  For any other Python file, the nearest tests are those named after it in
the folder of `tests` that mirrors its own.  If there are none, they are all tests directly in that folder, or in the closest folder
above it that has any.
"""

import argparse
import subprocess
from collections.abc import Iterable
from pathlib import Path, PurePosixPath

ROOT = Path(__file__).resolve().parent.parent
TESTS = PurePosixPath("tests")
MIRRORS = {"dsdb": TESTS, "sql": TESTS / "sql", "storage": TESTS / "storage", "bench": TESTS / "bench", "tests": TESTS}
"""The folder of tests for each top-level folder of code."""
SCRIPTS, SCRIPT_TEST = TESTS / "sql" / "scripts", "tests/sql/test_statement_scripts.py::test_script[{}]"


def changed_files(root: Path, commit: str) -> list[str]:
    """Return the files that differ from a commit, and the new ones that git does not ignore."""
    commands = (["git", "diff", "--name-only", commit, "--"], ["git", "ls-files", "--others", "--exclude-standard"])
    return [name for command in commands for name in subprocess.check_output(command, cwd=root, text=True).splitlines()]


def nearest_tests(root: Path, changed: Iterable[str]) -> list[str]:
    """Return the tests nearest to the changed files, sorted, as arguments for pytest in the root."""
    files = list(map(PurePosixPath, changed))
    tests = {test.relative_to(root).as_posix() for file in files for test in _nearest_to(root, file)}
    scripts = [file for file in files if file.parent == SCRIPTS and file.suffix == ".sql" and (root / file).exists()]
    return sorted(tests.union(SCRIPT_TEST.format(script.stem) for script in scripts))


def _nearest_to(root: Path, file: PurePosixPath) -> list[Path]:
    top, *below = file.parts
    if file.suffix != ".py" or top not in MIRRORS:
        return []
    if file.name.startswith("test_"):
        return [root / file] if (root / file).exists() else []
    folder = MIRRORS[top].joinpath(*below[:-1])
    while True:
        tests = list((root / folder).glob("test_*.py"))
        if named := [test for test in tests if f"_{file.stem}_" in f"{test.stem}_"]:
            return named
        if folder == TESTS:
            return []  # the tests directly in it check the repository, and mirror no code
        if tests:
            return tests
        folder = folder.parent


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commit", nargs="?", default="HEAD")
    print(*nearest_tests(ROOT, changed_files(ROOT, parser.parse_args().commit)))


if __name__ == "__main__":
    main()
