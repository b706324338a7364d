"""Clusters of node processes that tests share.  After each test all nodes are live again and every range has a leaseholder."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from dsdb.cli.processes import ProcessCluster
from tests.cluster.cut_cluster import CutCluster, restore

_running: dict[str, ProcessCluster | CutCluster] = {}
"""Running clusters by fixture name.  They start when a test first needs them, and stop after the last test that does."""


@pytest.fixture
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ProcessCluster]:
    """Three nodes with a replica of every range on each.  Tables of other tests remain."""
    found = _running.get("cluster")
    if found is None:
        found = _running["cluster"] = ProcessCluster(tmp_path_factory.mktemp("cluster"), nodes=3, http=True)
        found.wait_replicated(3)
    assert isinstance(found, ProcessCluster)
    yield found
    restore(found.nodes)


@pytest.fixture
def cuttable(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CutCluster]:
    """Three nodes whose network links a test can cut.  All links are healed after the test."""
    found = _running.get("cuttable")
    if found is None:
        found = _running["cuttable"] = CutCluster(tmp_path_factory.mktemp("cut"))
    assert isinstance(found, CutCluster)
    yield found
    found.network.heal()
    found.network.delay_s = 0.0
    restore(found.nodes)


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    later: list[pytest.Item] = []
    if nextitem is not None and nextitem.path.parent == item.path.parent:
        items = item.session.items
        later = [other for other in items[items.index(nextitem) :] if other.path.parent == item.path.parent]
    for name in [name for name in _running if not any(name in other.fixturenames for other in later)]:  # type: ignore[attr-defined]
        _running.pop(name).close()


@pytest.fixture
def store(tmp_path: Path) -> Path:
    return tmp_path / "store"
