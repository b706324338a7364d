"""Nodes of released versions and of this one understand each other's messages, and this one reads all stored structs.

`formats.json` in the folder of a version lists the messages and structs of that version (`make_formats.py`).  A node ignores fields that it
does not know at the end of a struct.  But it closes a connection, with all requests on it, after a message of an unknown type.
"""

import importlib
import json
import pkgutil
import re
import runpy
import tomllib
from pathlib import Path
from typing import Any

import msgspec
import pytest
import trio

import dsdb
from dsdb.sql.catalog.code.extensions import EXTENSIONS
from dsdb.sql.catalog.descriptors import DatabaseDescriptor
from dsdb.sql.catalog.released import catalog_format
from dsdb.sql.catalog.roles import Grant, Right
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.sql_type import TypeName
from dsdb.storage import formats
from tests.released.releases import RELEASES, name_of
from tests.sql.conformance import LocalDatabase

HERE = Path(__file__).parent
VERSIONS = [HERE / release / "formats.json" for release in RELEASES]
RENAMED = {"Scattered": "ScatterResult", "Settled": "PushResult"}
RENAMED |= {"Fence": "SchemaBarrier", "Guessed": "ReadDigests", "GuessedScan": "ScanDigest"}
"""Structs that have another name today.  Only those without a tag can be renamed."""
REMOVED = {"UnpackBlocksRequest"}
"""Requests that only nodes before the last release send."""
REPARTITION = {"Cut", "CutOrder", "PartitionOrder", "PartRequest", "PartJoinRequest", "JoinInput", "JoinedHeader"}
REPARTITION_METHODS = {"part", "join_parts"}
"""The repartition of 0.6.  A node of this version refuses the `Cut` with which it begins, so it gets none of the other messages."""


@pytest.fixture(scope="module")
def present(tmp_path_factory: pytest.TempPathFactory) -> Any:
    """Return the formats of this version."""
    # The script finds only imported structs, and a node imports these packages on first use.
    for module in pkgutil.walk_packages(dsdb.__path__, "dsdb."):
        if module.name.split(".")[1] in ("backup", "jobs", "publishing"):
            importlib.import_module(module.name)
    path = tmp_path_factory.mktemp("formats") / "formats.json"
    runpy.run_path(str(VERSIONS[-1].with_name("make_formats.py")))["main"](path)
    return json.loads(path.read_text())


def types_in(text: str) -> list[str]:
    """Return the types of a union by their present names."""
    return re.sub(r"\w+", lambda name: RENAMED.get(name[0], name[0]), text).removesuffix("?").split(" | ")


@pytest.mark.parametrize("version", VERSIONS, ids=name_of)
def test_structs_only_get_optional_fields_at_their_end(version: Path, present: Any) -> None:
    for name, old in json.loads(version.read_text())["structs"].items():
        if name in REMOVED | REPARTITION:
            continue
        new = present["structs"][RENAMED.get(name, name)]
        assert (new["tag"], new["is_array"]) == (old["tag"], old["is_array"]), name
        known = list(new["fields"].items())
        for (field, kind), (present_field, present_kind) in zip(old["fields"].items(), known):
            assert present_kind == "any?" or set(types_in(kind)) <= set(types_in(present_kind)), f"{name}.{field}"
            assert old["is_array"] or field == present_field, f"{name}.{field}"
        assert len(known) >= len(old["fields"]), name
        assert all(kind.endswith("?") for _, kind in known[len(old["fields"]) :]), name


def test_nodes_of_the_last_release_get_no_message_of_an_unknown_type(present: Any) -> None:
    released = json.loads(VERSIONS[-1].read_text())
    for number, (name, *old) in released["methods"].items():
        if name in REPARTITION_METHODS:
            assert number not in present["methods"], name
            continue
        for kinds, present_kinds in zip(old, present["methods"][number][1:]):
            assert set(types_in(present_kinds or "")) == set(types_in(kinds or "")), number
    # Commands reach all replicas of a range, so a new one needs a new format of the cluster.
    assert {name for name in present["structs"] if "Command " in name} <= released["structs"].keys()


def test_the_format_of_the_last_release_has_only_what_it_knows() -> None:
    released = json.loads(VERSIONS[-1].read_text())
    counts = {name.split()[0]: len(struct["fields"]) for name, struct in released["structs"].items()}
    counts["Membership"] = 4  # the file has Raft's struct of this name, not that of roles
    assert {name: counts[name] for name in catalog_format.RELEASED_FIELDS} == catalog_format.RELEASED_FIELDS
    assert len(VERSIONS) == formats.CLUSTER_OF_LAST_RELEASE == formats.CLUSTER - 1


@pytest.mark.parametrize(("format", "version"), list(enumerate(VERSIONS, start=1)), ids=RELEASES)
def test_each_type_has_the_format_of_its_release(format: int, version: Path) -> None:
    assert json.loads(version.read_text())["enums"]["TypeName"] == [kind.value for kind in TypeName if kind.since <= format]


def test_a_change_needs_the_new_format_only_if_it_has_a_new_field(monkeypatch: pytest.MonkeyPatch) -> None:
    def needed(descriptor: object) -> int:
        return catalog_format.needed_format({("database", 1): (None, descriptor)}, formats.CLUSTER_OF_LAST_RELEASE)

    plain = DatabaseDescriptor(database_id=1, name="a")
    with_grant = msgspec.structs.replace(plain, grants=(Grant(5, Right.CONNECT),))
    assert needed(with_grant) == formats.CLUSTER_OF_LAST_RELEASE
    monkeypatch.setitem(catalog_format.RELEASED_FIELDS, "Grant", 1)
    assert needed(with_grant) == formats.CLUSTER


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


def test_an_extension_that_the_last_release_lacks_needs_a_newer_format() -> None:
    released = """
        bloom btree_gin btree_gist citext fuzzystrmatch hstore intarray ltree pg_cron pg_stat_statements pg_trgm pgcrypto plpgsql plpyarrow
        plpython3u tablefunc unaccent uuid-ossp vector
    """
    assert sorted(name for name, extension in EXTENSIONS.items() if extension.since < formats.CLUSTER) == released.split()
