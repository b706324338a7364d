"""The reference of the Python API names all that is public.  mkdocstrings fills the page; these checks need no MkDocs."""

import inspect
import pkgutil
import re
from pathlib import Path

import pytest

import dsdb
import dsdb.rows
import dsdb.sqlalchemy
import dsdb.testing
import dsdb.testing.plugin

PAGE = Path(__file__).parents[1] / "docs/reference/python.md"
ENTRY = re.compile(r"^::: (\S+)(?:\n +options:\n +members: \[([^]]*)\])?", re.MULTILINE)
LISTED = {name: re.findall(r"\w+", members) for name, members in ENTRY.findall(PAGE.read_text())}
INTERNAL = {
    "Connection": """abandon cancel_stream commits_each_statement divide_query end_transaction enter_block fail_transaction give_credit
        leave_block next_message next_notify open_partition pause run_packed run_pipeline run_statement runs_max watched_socket""",
    "Cursor": """arrow_for_pandas can_read has_failed is_streaming natural_reader record_batches run_packed run_pipeline run_rows
        runs_max types_of""",
    "AsyncConnection": "call losses",
    "CutNetwork": "close open_door wait_open",
}
"""Members without an underscore that only other modules of dsdb call."""


def test_every_public_name_is_in_the_reference() -> None:
    public = {f"{module.__name__}.{name}" for module in (dsdb, dsdb.sqlalchemy, dsdb.testing) for name in module.__all__}
    public |= {"dsdb.AsyncPool", "dsdb.Multirange", "dsdb.Range"}  # in `__all__` only for type checkers
    public |= {f"dsdb.rows.{name}" for name in vars(dsdb.rows) if name.endswith("_row")}
    public |= {f"dsdb.testing.plugin.{name}" for name in vars(dsdb.testing.plugin) if name.startswith("dsdb_")}
    assert not public - set(LISTED)


@pytest.mark.parametrize("name", [name for name in LISTED if LISTED[name]])
def test_every_public_method_and_property_is_in_the_reference(name: str) -> None:
    cls = pkgutil.resolve_name(name)
    # A node inherits the methods with which dsdb's own commands start processes.
    members = vars(cls).items() if cls is dsdb.testing.Node else inspect.getmembers(cls)
    public = {key for key, member in members if key[0] != "_" and (inspect.isfunction(member) or isinstance(member, property))}
    assert public - set(LISTED[name]) == set(INTERNAL.get(cls.__name__, "").split())
