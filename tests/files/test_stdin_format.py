"""COPY … FROM STDIN without FORMAT recognises csv as COPY … TO STDOUT writes it, and PostgreSQL's text format."""

import io
from collections.abc import Iterator

import pytest

import dsdb
from dsdb.driver.connection import Connection

TEXTS = (None, "", "x", " x ", "a,b", "a;b", "1;2", "a|b", "a\tb", "\t", 'say "x"', "\\N", "\\.", "a\\tb", "two\nlines", "cr\rx", "NULL")


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE one (a TEXT)")
        opened.execute("CREATE TABLE two (a TEXT, b TEXT)")
        opened.execute("CREATE TABLE keyed (id BIGINT, b TEXT)")
        yield opened


def loaded(connection: Connection, copy: str, data: bytes) -> list[tuple[object, ...]]:
    table = copy.split()[1].removeprefix("public.")
    connection.execute(f"DELETE FROM {table}")
    connection.cursor().copy(copy, io.BytesIO(data))
    return sorted(connection.execute(f"SELECT * FROM {table}").fetchall(), key=repr)


@pytest.mark.parametrize("table", ["one", "two"])
def test_output_without_options_loads_without_options(connection: Connection, table: str) -> None:
    for text in TEXTS:
        rows = [(text,)] if table == "one" else [(text, "3"), (text, None)]
        connection.execute(f"DELETE FROM {table}")
        connection.cursor().executemany(f"INSERT INTO {table} VALUES ({', '.join('?' * len(rows[0]))})", rows)
        out = io.BytesIO()
        connection.cursor().copy(f"COPY {table} TO STDOUT", out)
        assert loaded(connection, f"COPY {table} FROM STDIN", out.getvalue()) == sorted(rows, key=repr), out.getvalue()


@pytest.mark.parametrize(
    ("copy", "data", "rows"),
    [
        ("COPY keyed FROM STDIN", b'1\t"Lee, Ann"\n2\t\\N\n', [(1, '"Lee, Ann"'), (2, None)]),
        ("COPY keyed FROM STDIN", b"1\tLee, Ann\n2\tEk, Bo\n", [(1, "Lee, Ann"), (2, "Ek, Bo")]),
        ("COPY keyed FROM STDIN", b"1,a\tb\n", [(1, "a\tb")]),
        ("COPY keyed FROM STDIN (DELIMITER E'\\t')", b'1\t"x"\n2\t\n', [(1, "x"), (2, None)]),
        ("COPY public.two (a, b) FROM stdin;", b"a\tLee, Ann\n", [("a", "Lee, Ann")]),
        ("COPY one (a) FROM stdin;", b"plain\n\\N\ntwo\\nlines\n", [("plain",), ("two\nlines",), (None,)]),
        ("COPY one (a) FROM stdin", b'"x, y"\n', [("x, y",)]),
        ("COPY one (a) FROM STDIN", b"C:\\temp\n", [("C:\\temp",)]),
        ("COPY public.one (a) FROM stdin;", b'\\N\n"x", y\n', [('"x", y',), (None,)]),
    ],
)
def test_text_and_csv_are_distinguished(connection: Connection, copy: str, data: bytes, rows: list[tuple[object, ...]]) -> None:
    assert loaded(connection, copy, data) == rows


@pytest.mark.parametrize(
    ("copy", "data", "words"),
    [
        ("COPY two FROM STDIN", b"a\tLee, Ann\n", "tabs or commas"),
        ("COPY one FROM STDIN", b"x\n\\N\n", r"line 2: \\N may be NULL"),
        ("COPY one (a) FROM stdin", b"C:\\temp\n", "line 1: the backslash"),
    ],
)
def test_an_ambiguous_input_needs_the_format_option(connection: Connection, copy: str, data: bytes, words: str) -> None:
    with pytest.raises(dsdb.ProgrammingError, match=words) as caught:
        loaded(connection, copy, data)
    assert "FORMAT" in str(caught.value)
