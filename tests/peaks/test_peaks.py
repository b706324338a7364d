"""A short run of the search."""

import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.peaks.measure import Peaks


@pytest.mark.long
@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_loads_and_sorts_of_wide_rows_take_no_more_memory_for_more_rows(tmp_path: Path) -> None:
    with closing(Peaks(tmp_path, 8)) as peaks:
        for name in ("ingest", "sort"):
            outcome = peaks.check(name, "wide")
            assert not outcome.is_fault, (name, outcome.text)
