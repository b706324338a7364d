"""`dsdb debug zip` collects what a node still knows when its cluster has lost the quorum."""

import zipfile
from pathlib import Path

import pytest
from click.testing import CliRunner

from dsdb.cli.debug_zip import zip_command
from dsdb.sql.catalog.virtual import system_definitions
from dsdb.testing import Cluster


@pytest.mark.long
def test_a_node_without_a_quorum_gives_the_tables_that_it_has(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(system_definitions, "SYSTEM_DEFINITIONS", ["events", "sessions"])  # each table that fails takes seconds
    with Cluster(tmp_path) as cluster:
        for node in cluster.nodes[:2]:
            node.kill()
        result = CliRunner().invoke(zip_command, [str(tmp_path / "state.zip"), "--url", cluster.nodes[2].database.dsdb_url])
    assert result.exit_code == 2, result.output
    with zipfile.ZipFile(tmp_path / "state.zip") as file:
        assert b"root" in file.read("system/sessions.csv")
        assert b"system/events.csv" in file.read("errors.txt")
