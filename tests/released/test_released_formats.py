"""Nodes of released versions and of this one understand each other's messages, and this one reads all stored structs.

`formats.json` in the folder of a version lists the messages and structs of that version (`make_formats.py`).  A node ignores fields that it
does not know at the end of a struct.  But it closes a connection, with all requests on it, after a message of an unknown type.
"""

import json
import runpy
import tomllib
from pathlib import Path
from typing import Any

import msgspec
import pytest
import trio

import dsdb
from dsdb.ranges.router import CHANGES_CALL, LaterRequest
from dsdb.sql.catalog.descriptors import ColumnDescriptor, DatabaseDescriptor, IndexColumn, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.released import catalog_format
from dsdb.sql.catalog.roles import Grant, Right
from dsdb.sql.execute.connection.session_state import SessionState
from dsdb.sql.types.collation import Collation
from dsdb.sql.types.sql_type import JSONB, TEXT, SqlType, TypeName, array_of
from dsdb.storage import formats
from tests.released.test_released import RELEASES, name_of
from tests.sql.conformance import LocalDatabase

HERE = Path(__file__).parent
VERSIONS = [HERE / release / "formats.json" for release in RELEASES]
RENAMED = {"CutOrder": "PartitionOrder", "Scattered": "ScatterResult", "Settled": "PushResult"}
"""Structs that have another name today.  Only those without a tag can be renamed."""
LATER_REPLIES = {"ChangesReply", "LayChangesReply", "MergeReply", "MergeStepReply", "ReadFrozenReply"}
"""Replies that only answer requests which released versions do not send."""
GATED_REQUESTS = {"NodeCommitRequest"}
"""Requests that gateways send only from version 4 of the cluster on, when no released node is left."""
LATER_COMMANDS = {
    "BecomeOnlyMemberCommand",  # only `dsdb debug recover` sends it, and only to nodes that know it
    "LayChangesCommand",  # gateways ask for these two only when all nodes have version 3 of the cluster
    "RollBackBlockCommand",
    "MergeCommand",  # ranges are merged since version 2 of the cluster
    "MergeStepCommand",
}


@pytest.fixture(scope="module")
def present(tmp_path_factory: pytest.TempPathFactory) -> Any:
    """Return the formats of this version."""
    path = tmp_path_factory.mktemp("formats") / "formats.json"
    runpy.run_path(str(VERSIONS[-1].with_name("make_formats.py")))["main"](path)
    return json.loads(path.read_text())


def types_in(text: str) -> list[str]:
    """Return the types of a union by their present names."""
    return [RENAMED.get(name, name) for name in text.removesuffix("?").split(" | ")]


@pytest.mark.parametrize("version", VERSIONS, ids=name_of)
def test_structs_only_get_optional_fields_at_their_end(version: Path, present: Any) -> None:
    for name, old in json.loads(version.read_text())["structs"].items():
        new = present["structs"][RENAMED.get(name, name)]
        assert (new["tag"], new["is_array"]) == (old["tag"], old["is_array"]), name
        known = list(new["fields"].items())
        for (field, kind), (present_field, present_kind) in zip(old["fields"].items(), known):
            assert set(types_in(kind)) <= set(types_in(present_kind)), f"{name}.{field}"
            assert old["is_array"] or field == present_field, f"{name}.{field}"
        assert len(known) >= len(old["fields"]), name
        assert all(kind.endswith("?") for _, kind in known[len(old["fields"]) :]), name


@pytest.mark.parametrize("version", VERSIONS, ids=name_of)
def test_older_nodes_get_no_message_of_an_unknown_type(version: Path, present: Any) -> None:
    later_requests = {kind.__name__ for kind in getattr(LaterRequest, "__args__", (LaterRequest,))} | GATED_REQUESTS
    released = json.loads(version.read_text())
    if version == VERSIONS[0]:
        assert str(CHANGES_CALL.number) not in released["methods"], "nodes refuse an unknown method, and keep the connection"
    for number, (_, *old) in released["methods"].items():
        for kinds, present_kinds, allowed in zip(old, present["methods"][number][1:], (later_requests, LATER_REPLIES, set())):
            assert set(types_in(present_kinds or "")) - set(types_in(kinds or "")) <= allowed, number
    # Commands reach all replicas of a range, so a new one needs a new format of the cluster.
    commands = {name for name in present["structs"] if "Command " in name} - released["structs"].keys()
    assert {name.split()[0] for name in commands} <= LATER_COMMANDS


@pytest.mark.parametrize(("format", "version"), list(enumerate(VERSIONS, start=1)), ids=RELEASES)
def test_each_format_of_the_catalogue_has_only_what_its_release_knows(format: int, version: Path) -> None:
    released, known = json.loads(version.read_text()), catalog_format.RELEASED_FIELDS[format]
    counts = {name.split()[0]: len(struct["fields"]) for name, struct in released["structs"].items()}
    counts["Membership"] = 2  # the file has Raft's struct of this name, not that of roles
    assert {name: counts[name] for name in known} == known
    assert released["enums"]["TypeName"] == [kind.value for kind in TypeName if kind.since <= format]


def test_a_change_needs_the_oldest_format_that_has_its_fields(monkeypatch: pytest.MonkeyPatch) -> None:
    def needed(descriptor: object) -> int:
        return catalog_format.needed_format({("database", 1): (None, descriptor)})

    plain = DatabaseDescriptor(database_id=1, name="a")
    with_grant = msgspec.structs.replace(plain, grants=(Grant(5, Right.CONNECT),))
    assert (needed(plain), needed(with_grant)) == (1, 2)
    monkeypatch.setitem(catalog_format.RELEASED_FIELDS[2], "Grant", 1)
    assert needed(with_grant) == 3
    monkeypatch.setitem(catalog_format.RELEASED_FIELDS[3], "Grant", 1)
    assert needed(with_grant) == 4
    monkeypatch.setitem(catalog_format.RELEASED_FIELDS[4], "Grant", 1)
    assert needed(with_grant) == formats.CLUSTER


@pytest.mark.parametrize("type_", [TEXT.with_collation(Collation("de")), array_of(TEXT), JSONB], ids=str)
def test_keys_that_86c58855_cannot_make_need_format_3(type_: SqlType) -> None:
    def needed(key: SqlType, other: SqlType) -> int:
        columns = (ColumnDescriptor(column_id=1, name="a", type=key), ColumnDescriptor(column_id=2, name="b", type=other))
        primary = IndexDescriptor(index_id=1, name="t_pkey", columns=(IndexColumn(1),), unique=True)
        table = TableDescriptor(
            table_id=5, database_id=1, name="t", version=1, columns=columns, primary=primary, next_column_id=3, next_index_id=2
        )
        return catalog_format.needed_format({("table", 5): (None, table)})

    assert needed(type_, TEXT) == 3
    assert needed(TEXT, type_) == (2 if type_.collation is None else 3)


def test_this_version_has_a_number_of_its_own() -> None:
    project = tomllib.loads((HERE.parents[1] / "pyproject.toml").read_text())["project"]
    assert project["version"] == dsdb.__version__
    assert dsdb.__version__.split(".")[:2] == ["0", str(len(VERSIONS) + 1)], "raise the version when a release is added"


def test_the_catalogue_of_a_newer_version_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        database = LocalDatabase()
        with monkeypatch.context() as newer:
            newer.setattr(formats, "CLUSTER", formats.CLUSTER + 1)
            await database.found()
        with pytest.raises(catalog_format.NewerCatalogError, match="start it with a newer version of dsdb"):
            await database.run(SessionState(), "SELECT 1")
        database.close()

    trio.run(main)
