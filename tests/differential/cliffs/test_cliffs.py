"""Where PostgreSQL reads few rows, dsdb reads few rows: for the statements of applications, and for some generated ones."""

import re
import subprocess
import sys

import pytest

from tests.differential.postgres import NoPostgresError, find_programs

ROWS = 8_100
"""The statistics then sample every row, so plans do not depend on chance."""
KNOWN = {
    127: "a join brings the value of the largest tenant, which the planner cannot see",
}
"""The seeds of cliffs that docs/limits.md names.  This list may only shrink."""


@pytest.mark.long
def test_the_search_finds_no_new_cliff_and_no_other_answer() -> None:
    try:
        find_programs()
    except NoPostgresError as error:
        pytest.skip(str(error))
    # It has a process of its own, because it sets up Django.  The timeout is so long that a busy machine does not reach it.
    options = ["--measure=rows", "--seed=1", "--count=150", f"--rows={ROWS}", "--timeout=120"]
    command = [sys.executable, "-m", "tests.differential.cliffs", *options]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    totals = re.search(r"^\d+ statements: \d+ good, \d+ too large, (\d+) cliff;", done.stdout, re.MULTILINE)
    assert totals is not None, done.stdout + done.stderr
    assert set(map(int, re.findall(r"--replay (\d+)", done.stdout))) == set(KNOWN), done.stdout
    assert int(totals[1]) == len(KNOWN), done.stdout
    assert "refused by PostgreSQL" not in done.stdout
