"""A short chaos run: transactions over several ranges of a cluster of processes, under each kind of fault."""

from pathlib import Path

import pytest

from tests.faults import chaos
from tests.faults.proxy import ProxyNetwork


@pytest.mark.long
def test_transactions_stay_correct_under_faults(tmp_path: Path) -> None:
    picture = tmp_path / "timeline.svg"
    assert chaos.run(tmp_path, seed=2, nodes=3, network=ProxyNetwork(), seconds=6, picture=picture) == []
    assert picture.read_text().startswith("<svg")
