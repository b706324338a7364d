"""`dsdb node`, `dsdb range` and `dsdb debug` without a cluster: refused arguments, and the format of rows."""

import json
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from dsdb.cli.main import main
from dsdb.cli.node_commands import address_notes, store_notes
from dsdb.cli.operator_session import print_rows
from dsdb.cli.upgrade_check import disk_problems, job_problems, link_problems, node_problems, range_problems


@pytest.mark.parametrize("words", [("node", "ls"), ("node", "drain", "1"), ("range", "ls"), ("range", "scatter", "t"), ("debug", "check")])
def test_an_invalid_url_creates_no_directory(words: tuple[str, ...], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    done = CliRunner().invoke(main, [*words, "--url", "localhost:7432"])
    assert done.exit_code == 2
    assert "'localhost:7432' is no URL of a cluster: expected dsdb://HOST:PORT" in done.output
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("words", [("node", "ls", "--url"), ("node", "ls"), ("range", "ls")])
def test_an_unreachable_node_is_reported(words: tuple[str, ...]) -> None:
    done = CliRunner().invoke(main, [*words, "dsdb://127.0.0.1:1"])
    assert done.exit_code == 2
    assert "cannot connect to 127.0.0.1:1" in done.output


def test_the_url_is_an_argument_or_an_option_but_not_both(tmp_path: Path) -> None:
    for words in (["--url"], []):
        assert CliRunner().invoke(main, ["sql", *words, str(tmp_path / "a"), "-e", "SELECT 1"]).exit_code == 0
    done = CliRunner().invoke(main, ["sql", str(tmp_path / "a"), "--url", str(tmp_path / "b"), "-e", "SELECT 1"])
    assert (done.exit_code, "two URLs were given" in done.output) == (2, True)
    assert [path.name for path in tmp_path.iterdir()] == ["a"]


def test_rows_are_aligned_for_people_and_plain_for_programs(capsys: pytest.CaptureFixture[str]) -> None:
    columns, rows = ("node", "live", "state"), [(1, True, "active"), (2, False, None)]
    print_rows(columns, rows, "csv")
    assert capsys.readouterr().out == "node,live,state\n1,yes,active\n2,no,\n"
    print_rows(columns, rows, "json")
    found = json.loads(capsys.readouterr().out)
    assert found == [{"node": 1, "live": True, "state": "active"}, {"node": 2, "live": False, "state": None}]
    print_rows(columns, rows, "table")
    assert "active" in capsys.readouterr().out


def test_upgrade_check_names_what_would_pause() -> None:
    def node(node_id: int, **values: object) -> dict[str, object]:
        return {"node_id": node_id, "is_live": True, "state": "active", **values}

    assert list(node_problems([node(1), node(2, behind=0), node(3, is_live=False, state="decommissioned")])) == []
    assert list(node_problems([node(1, is_live=False), node(2, state="draining"), node(3, behind=1)])) == [
        "node 1 does not answer: wait if it has just started; otherwise start it, or decommission it",
        "node 2 is draining: restart it if that is due, and then recommission it",
        "node 3 still lacks data of 1 replica: wait",
    ]
    unknown = "it is not known yet whether node 1 has all data: wait"
    assert list(node_problems([node(1, behind=None), node(2, behind=0)])) == [unknown]
    ranges = [{"range_id": 1, "replicas": "{1,2,3}"}, {"range_id": 2, "replicas": "{1,2,3,4,5}"}, {"range_id": 3, "replicas": "{1,2,4}"}]
    assert list(range_problems(ranges, {1, 2, 3, 4, 5})) == []
    assert list(range_problems(ranges, {1, 2, 3, 5})) == ["1 range (3) would lose the quorum with one more node: wait, or add a node"]
    (single,) = range_problems([{"range_id": 1, "replicas": "{1}", "quarantined": "{}"}], {1, 2})
    assert single == "1 range with one replica (1) would pause with its node: use three nodes"
    stores = [{"node_id": 1, "liveness": "live", "capacity_bytes": 2 << 30, "used_bytes": free} for free in (0, 2 << 30)]
    assert list(disk_problems(stores)) == ["the disk of node 1 has only 0 MiB left: free at least 512 MiB"]
    links = [{"node_id": 1, "broken_links": "2"}, {"node_id": 3, "broken_links": None}]
    assert list(link_problems(links)) == ["node 1 reaches node 2 only through another node: mend the network"]
    jobs = [{"kind": "schema change", "what": "CREATE INDEX", "ended_at": ended} for ended in (None, 5)]
    assert list(job_problems(jobs)) == ["a schema change is not finished: CREATE INDEX"]


def test_the_list_of_nodes_explains_full_disks_and_waits() -> None:
    stores: list[dict[str, object]] = [
        {"node_id": 1, "liveness": "full"},
        {"node_id": 2, "liveness": "live", "waits_for": None},
        {"node_id": 3, "liveness": "dead", "waits_for": None},
        {"node_id": 4, "liveness": "live", "waits_for": "node 3 does not answer"},
    ]
    assert list(store_notes(stores)) == [
        "The disk of node 1 is full. Free some space. A range takes writes only while most of its nodes have room.",
        "Node 3 counts as dead. Its replicas are replaced where another node can take them.",
        "Node 4: node 3 does not answer.",
    ]


def test_the_list_of_nodes_points_out_a_shared_address() -> None:
    nodes = [{"node_id": number, "address": address} for number, address in enumerate(["a:1", "b:1", "a:2", "b:1"], 1)]
    [note] = address_notes(nodes)
    assert note.startswith("Nodes 2 and 4 have the same address")
    nodes[1]["state"] = "decommissioning"
    [note] = address_notes(nodes)
    assert note.startswith("Node 4 has a new store at the address of node 2, which is being decommissioned")


def test_the_list_of_nodes_names_a_nearly_full_disk_that_still_takes_writes() -> None:
    capacities = {1: 117 << 20, 2: 612 << 20, 3: None}
    stores = [{"node_id": node, "liveness": "live", "used_bytes": 100 << 20, "capacity_bytes": size} for node, size in capacities.items()]
    (note,) = store_notes(stores)
    assert note.startswith("The disk of node 1 has only 17 MiB left. Free some space. Inserts and updates fail while")


@pytest.mark.parametrize("state", [None, "active"])
def test_the_list_of_nodes_says_why_it_has_no_states(state: str | None, monkeypatch: pytest.MonkeyPatch) -> None:
    nodes = [{"node_id": 1, "address": "a:1", "is_live": True, "state": state}]
    session = SimpleNamespace(records=lambda query: nodes if "system.nodes" in query else [])
    monkeypatch.setattr("dsdb.cli.node_commands.OperatorSession", lambda _: nullcontext(session))
    result = CliRunner().invoke(main, ["node", "ls", "--format", "json", "dsdb://127.0.0.1:1"])
    assert result.exit_code == 0, result.output
    assert json.loads(result.stdout)[0]["state"] == state
    assert ("did not answer" in result.stderr) == (state is None)
