"""What `dsdb migrate` concludes from dumps and from the states of a subscription, without servers."""

import itertools
from types import SimpleNamespace

import pytest

from dsdb.cli.migrate.schema import differences_of
from dsdb.cli.migrate.servers import MigrationError, Server
from dsdb.cli.migrate.stream import Status, Stream

TABLE = "CREATE TABLE public.t (\n    id integer{} NOT NULL,\n    body text{}\n)"


@pytest.mark.parametrize("name", ["parent_id_not_null", '"a ""b"" c"'])
def test_names_of_not_null_are_no_difference(name: str) -> None:
    assert differences_of({"PostgreSQL": [TABLE.format(f" CONSTRAINT {name}", "")], "dsdb": [TABLE.format("", "")]}) == {}
    texts = [TABLE.format("", f" DEFAULT '{text} NOT NULL'") for text in (f" CONSTRAINT {name}", "")]
    assert len(differences_of({"PostgreSQL": texts[:1], "dsdb": texts[1:]})) == 2


def test_differences_show_tables_first_and_only_their_changed_lines() -> None:
    dumps = {"PostgreSQL": ["ALTER TABLE public.t OWNER TO ann", TABLE.format("", ",\n    seen boolean")], "dsdb": [TABLE.format("", "")]}
    assert list(differences_of(dumps).values()) == [
        "only dsdb has: CREATE TABLE public.t ( ...",
        "only PostgreSQL has: CREATE TABLE public.t ( ... seen boolean ...",
        "only PostgreSQL has: ALTER TABLE public.t OWNER TO ann",
    ]


@pytest.mark.parametrize("step", [0, 1])
def test_a_worker_that_restarts_is_awaited_only_while_it_advances(step: int, monkeypatch: pytest.MonkeyPatch) -> None:
    states = iter([status for n in range(100) for status in (Status(applied=1 + n * step, is_copying=True), Status(problem="it is down"))])
    stream = Stream("s", publisher=Server("", is_dsdb=True), subscriber=Server("", is_dsdb=False))
    monkeypatch.setattr(stream, "_status", lambda: next(states, Status(copied_rows=7)))
    monkeypatch.setattr("dsdb.cli.migrate.stream.time", SimpleNamespace(sleep=lambda _: None, monotonic=itertools.count(1).__next__))
    if step:
        assert stream.wait_copied([]) == 7
    else:
        with pytest.raises(MigrationError, match="does not advance: it is down"):
            stream.wait_copied([])


@pytest.mark.parametrize("rows_max", [50, 1_000])
def test_a_copy_without_an_error_is_awaited_only_while_it_gets_further(rows_max: int, monkeypatch: pytest.MonkeyPatch) -> None:
    states = iter([Status(applied=n, is_copying=True, copied_rows=n % rows_max) for n in range(1_000)])
    stream = Stream("s", publisher=Server("", is_dsdb=True), subscriber=Server("", is_dsdb=False))
    monkeypatch.setattr(stream, "_status", lambda: next(states, Status(copied_rows=7)))
    monkeypatch.setattr("dsdb.cli.migrate.stream.time", SimpleNamespace(sleep=lambda _: None, monotonic=itertools.count(1).__next__))
    if rows_max == 1_000:
        assert stream.wait_copied([]) == 7
    else:
        with pytest.raises(MigrationError, match="has not advanced for 300 s"):
            stream.wait_copied([])
