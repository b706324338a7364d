"""Cases, classes and normal forms are those of Unicode 14, under any interpreter, with any libraries, and in both executors."""

import zlib
from collections.abc import Callable
from functools import partial

import duckdb
import pytest

import dsdb
from dsdb.sql.functions.extensions.accents import unaccent
from dsdb.sql.functions.texts.patterns.classes import NAMES
from dsdb.sql.text import unicode

EVERYTHING = "".join(map(chr, [*range(1, 0xD800), *range(0xE000, 0x20000)]))
FUNCTIONS: dict[str, tuple[Callable[[str], str], int]] = {
    "lower": (unicode.lower, 0x0C730C98),
    "upper": (unicode.upper, 0xAF6366BE),
    "initcap": (lambda text: unicode.initcap("a".join(text)), 0xE35BD83A),
    "casefold": (unicode.casefold, 0xCD0EEB7D),
    "name": (unicode.folded_name, 0x1EA5405A),
    "NFKC": (partial(unicode.normalize, "NFKC"), 0x4895283B),
    "NFD": (partial(unicode.normalize, "NFD"), 0x9CC6E06E),
    "unaccent": (unaccent, 0x03A9F3ED),
    "category": (lambda text: "".join(map(unicode.category, text)), 0x1FD6C7AD),
}
"""Each with the checksum of what version 0.5 gave under Python 3.11."""


@pytest.mark.parametrize("name", FUNCTIONS)
def test_results_never_change(name: str) -> None:
    function, checksum = FUNCTIONS[name]
    assert zlib.crc32(function(EVERYTHING).encode()) == checksum


def test_duckdb_has_the_same_cases() -> None:
    text = EVERYTHING.replace("ß", "")
    with duckdb.connect() as duckdb_connection:
        assert duckdb_connection.execute(
            "SELECT lower($1) = $2, upper($1) = $3", [text, unicode.lower(text), unicode.upper(text)]
        ).fetchall() == [(True, True)]


def test_all_libraries_have_the_same_classes() -> None:
    text = "aZ1_ ,é\u0295\u0363\u0660\u0c04\u2160\ua7dc\U00011f50\U0001fae8\U00031350\U000323b0"
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t AS SELECT $1::text AS s", [text])
        kept: dict[str, set[str]] = {name: set() for name in NAMES}
        for executor in ("rows", "engine"):
            connection.execute(f"SET executor = '{executor}'")
            for name, found in kept.items():
                calls = [f"regexp_replace(s, '{ahead}[^[:{name}:]]', '', 'g')" for ahead in ("", "(?=.)")]
                found.update(*connection.execute(f"SELECT {', '.join(calls)} FROM t").fetchall())
    assert {name: found for name, found in kept.items() if len(found) > 1} == {}
    assert (kept["alpha"], kept["lower"], kept["upper"]) == ({"aZé\u0295\u0660\u2160"}, {"aé\u0295"}, {"Z\u2160"})
