"""The generated lists of the manual are current and complete.  `tests/driver/test_syntax_blocks.py` checks those of statements."""

import click
import pytest

from dsdb.cli.shell.own_sql import OWN_FUNCTIONS
from dsdb.files.read_calls import READERS
from dsdb.sql.bind.queries.change_functions import _FUNCTIONS
from dsdb.sql.catalog.virtual.system_definitions import TIME_COLUMNS
from dsdb.sql.ddl.routines.built_in import FUNCTION_NAMES
from dsdb.sql.functions.newer_names import NEWER_FUNCTIONS
from dsdb.sql.history.as_of import FOLLOWER_READ
from dsdb.timeline import PARTS
from tests.reference import command_entries, pages


def test_the_pages_are_current() -> None:
    stale = [page.name for page, text in pages() if page.read_text() != text]
    assert not stale, "run `python -m tests.reference`, and commit the pages"


def test_an_option_without_a_description_is_refused() -> None:
    command = click.Command("wait", help="Wait.", params=[click.Option(["--seconds"], default=1, show_default=True)])
    with pytest.raises(ValueError, match="dsdb wait --seconds has no description"):
        list(command_entries(command, "dsdb wait"))


def test_all_own_functions_are_described() -> None:
    listed = {name for name in FUNCTION_NAMES.values() if name.startswith(("dsdb_", "system_"))} - NEWER_FUNCTIONS
    readers = {f"read_{kind}" for kind in READERS.values()}
    assert all(f"`{name}`" in str(OWN_FUNCTIONS[f"read_{kind}"]) for name, kind in READERS.items() if name not in readers)
    assert set(OWN_FUNCTIONS) == {*listed, *_FUNCTIONS, *readers, FOLLOWER_READ.removesuffix("()")}


def test_the_columns_of_times_are_in_the_order_of_their_values() -> None:
    assert [name for name, _ in TIME_COLUMNS if name.endswith("_ms")] == [f"{part}_ms" for part in PARTS]
