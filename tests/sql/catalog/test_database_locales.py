"""The default collation of a database has the order of its locale.  PostgreSQL gives the same for the script (tests/differential)."""

import os

import pytest
import trio

from dsdb.sql.session.settings.kinds import DEFAULT_SETTINGS
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.catalog.german_database import LOCALE, SCRIPT
from tests.sql.conformance import LocalDatabase
from tests.sql.golden_scripts import comparable, replayed, shown


def test_script() -> None:
    output = trio.run(replayed, text := SCRIPT.read_text(), LOCALE)
    if os.environ.get("DSDB_REWRITE"):
        SCRIPT.write_text(output)
    assert output == text


@pytest.mark.long
@pytest.mark.parametrize("executor", ["rows", "engine"])
def test_script_by_one_executor(executor: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(DEFAULT_SETTINGS, "executor", executor)
    assert comparable(trio.run(replayed, text := SCRIPT.read_text(), LOCALE)) == comparable(text)


OUTCOMES = {
    "": "c C C.UTF-8 NULL f ÉI",
    "LOCALE 'C'": "c C C NULL f éI",
    "LOCALE 'C.UTF-8'": "c C.UTF-8 C.UTF-8 NULL f ÉI",
    "LOCALE 'en_US.UTF-8'": "c en_US.UTF-8 en_US.UTF-8 NULL t ÉI",
    "LC_COLLATE 'zh_CN.utf8' LC_CTYPE 'tr_TR.UTF-8'": "c zh_CN.utf8 tr_TR.UTF-8 NULL t Éİ",
    "LOCALE_PROVIDER icu LOCALE 'C' ICU_LOCALE 'tr'": "i C C tr t Éİ",
    "LOCALE_PROVIDER icu LOCALE 'en-US'": "i C C.UTF-8 en-US t ÉI",
    "LOCALE_PROVIDER builtin LOCALE 'en_US.UTF-8' BUILTIN_LOCALE 'C.UTF-8'": "c C.UTF-8 C.UTF-8 NULL f ÉI",
    "LOCALE 'nowhere'": "42809",
    "LC_CTYPE 'nowhere'": "42809",
    "ICU_LOCALE 'de'": "42P17",
    "LOCALE_PROVIDER other": "42P17",
    "LOCALE_PROVIDER icu": "22023",
}


def test_options_choose_the_order_and_the_letters() -> None:
    facts = "SELECT datlocprovider, datcollate, datctype, daticulocale, 'a' < 'B', upper('éi') FROM pg_database WHERE datname = 'd'"

    async def main() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()
        for options, expected in OUTCOMES.items():
            answer = await shown(database, session, f"CREATE DATABASE d {options}")
            assert ("may differ from the C library" in answer) == expected.startswith(("c en", "c zh")), options
            if answer.endswith("CREATE DATABASE"):
                found = (await shown(database, SessionState(database="d"), facts)).split("\n")[1].replace(" | ", " ")
                await database.run(session, "DROP DATABASE d")
            else:
                found = answer[:5]
            assert found == expected, options
        database.close()

    trio.run(main)
