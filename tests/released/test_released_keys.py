"""Keys that version 0.5 computed by a later Unicode are found after the upgrade, and stay unique.

The release runs with some letters of Unicode 16 added to its functions, as it does under Python 3.14.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import dsdb
from dsdb.driver.connection import Connection
from tests.released.sources import source_of

pytestmark = pytest.mark.long

WORDS = ["\ua7dca", "\u019bb", "\ua7dcc", "\ua7dcd", "x\U00031350yz", "plain"]
SCHEMA = """
    CREATE EXTENSION citext; CREATE EXTENSION pg_trgm; CREATE TYPE pair AS (n INT, s CITEXT);
    CREATE TABLE keyed (s CITEXT PRIMARY KEY, n SERIAL UNIQUE);
    CREATE TABLE child (s CITEXT UNIQUE REFERENCES keyed);
    CREATE TABLE computed (s TEXT); CREATE UNIQUE INDEX ON computed (upper(s));
    CREATE TABLE paired (s TEXT, p pair PRIMARY KEY GENERATED ALWAYS AS (ROW(1, s)::pair) STORED);
    CREATE TABLE searched (s TEXT UNIQUE, v TSVECTOR GENERATED ALWAYS AS (to_tsvector('simple', s)) STORED);
    CREATE INDEX ON searched USING gin (v); CREATE INDEX ON searched USING gin (s gin_trgm_ops);
    CREATE TABLE parted (s CITEXT UNIQUE) PARTITION BY HASH (s);
    CREATE TABLE even PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 0);
    CREATE TABLE odd PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 1)
"""
CONDITIONS = {
    "keyed": "s = '{}'",
    "child": "s = '{}'",
    "computed": "upper(s) = upper('{}')",
    "paired": "p = ROW(1, '{}')::pair",
    "searched": "v @@ plainto_tsquery('simple', '{0}') AND s LIKE '%{0}%'",
    "parted": "s = '{}'",
}
PROGRAM = rf"""
import unicodedata, dsdb
from dsdb.sql.types.builtin import strings
category = unicodedata.category
unicodedata.category = lambda char: "Lo" if char in "\ua7dc\U00031350" else category(char)
strings.lower.__code__ = (lambda text: text.lower().replace("\ua7dc", "\u019b")).__code__
strings.upper.__code__ = (lambda text: text.upper().replace("\u019b", "\ua7dc")).__code__
with dsdb.connect("store", autocommit=True) as connection:
    for statement in {SCHEMA!a}.split(";"):
        connection.execute(statement)
    for table in {list(CONDITIONS)}:
        connection.execute("INSERT INTO " + table + " (s) SELECT unnest($1::text[])", [{WORDS!a}])
    connection.execute("CREATE TABLE changed (s CITEXT PRIMARY KEY, n INT); INSERT INTO changed VALUES ('\ua7dc', 1), ('\ua7dcx', 1)")
    connection.execute(backup := "BACKUP DATABASE defaultdb INTO '" + input() + "'")
    connection.execute("UPDATE changed SET n = 2 WHERE s = '\ua7dc'")
    connection.execute(backup + " INCREMENTAL")
    connection.execute("CREATE TABLE doubled (s CITEXT PRIMARY KEY, n INT)")
    connection.execute("INSERT INTO doubled VALUES ('\ua7dc', 1), ('\ua7dcx', 2)")
    strings.lower.__code__ = (lambda text: text).__code__
    connection.execute("INSERT INTO doubled VALUES ('\ua7dc', 3)")
"""


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("released")
    try:
        environment = os.environ | {"PYTHONPATH": str(source_of("bc673a44"))}
    except subprocess.CalledProcessError:
        pytest.skip("this clone lacks the release")
    subprocess.run([sys.executable, "-c", PROGRAM], input=bytes(folder / "backup"), cwd=folder, env=environment, check=True)
    return folder


def check_keys(connection: Connection) -> None:
    for table, condition in CONDITIONS.items():
        for word in WORDS:
            assert connection.execute(f"SELECT s FROM {table} WHERE {condition.format(word)}").fetchall() == [(word,)], table
        assert connection.execute(f"INSERT INTO {table} (s) SELECT unnest($1::text[]) ON CONFLICT DO NOTHING", [WORDS]).rowcount == 0
        assert connection.execute(f"SELECT count(*) FROM {table}").fetchall() == [(len(WORDS),)]
    assert connection.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []


def test_a_store_is_corrected_and_keeps_its_duplicates(released: Path, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with dsdb.connect(shutil.copytree(released / "store", tmp_path / "store"), autocommit=True) as connection:
        check_keys(connection)
        assert connection.execute("SELECT n FROM doubled ORDER BY n").fetchall() == [(1,), (2,), (3,)]
        assert connection.execute("SELECT n FROM doubled WHERE s = '\ua7dcx'").fetchall() == [(2,)]
    assert 'table "doubled" may still have keys by another version of Unicode: duplicate key' in caplog.text


def test_a_backup_is_corrected(released: Path, tmp_path: Path) -> None:
    with dsdb.connect(tmp_path, autocommit=True) as connection:
        connection.execute(f"RESTORE DATABASE defaultdb FROM '{released / 'backup'}'")
        assert [notice.split()[1] for notice in connection.notices if "Unicode 16" in notice] == ['"changed"']
        assert connection.execute("SELECT s, n FROM changed ORDER BY n").fetchall() == [("\ua7dcx", 1), ("\ua7dc", 2)]
        check_keys(connection)
