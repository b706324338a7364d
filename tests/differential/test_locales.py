"""A database with a locale answers as PostgreSQL's does, and keeps its order in copies, backups and dumps."""

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

import dsdb
from dsdb.cli.dump import dump, load
from dsdb.testing.server import Server
from tests.differential.answers import answer
from tests.differential.pg_dump import entries, installed_tools, new_database
from tests.differential.postgres import NoPostgresError, run_postgres
from tests.sql.catalog.german_database import LOCALE, SCRIPT

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def server() -> Iterator[Server]:
    with Server() as found:
        yield found


def test_the_script_and_its_dump_equal_those_of_postgresql(server: Server) -> None:
    with contextlib.ExitStack() as exits:
        try:
            postgres = exits.enter_context(run_postgres())
        except NoPostgresError as error:
            pytest.skip(str(error))
        targets = [new_database(each, "german", f"{LOCALE} LOCALE 'C.UTF-8'") for each in (postgres, server.url)]
        connections = [exits.enter_context(psycopg.connect(target, autocommit=True)) for target in targets]
        blocks = ["SHOW lc_collate", *[block.split("\n---\n")[0] for block in SCRIPT.read_text().strip().split("\n\n")]]
        codes = ["\n".join(line for line in block.split("\n") if not line.startswith("#")) for block in blocks if "EXPLAIN" not in block]
        answers = {code: [answer(each, code) for each in connections] for code in codes}
        assert [(code[:40], *both) for code, both in answers.items() if both[0] != both[1]] == []
        dumps = [installed_tools()[0].dump(target, "--create", "--no-owner") for target in targets]
        # These lines have random keys.
        theirs, ours = [entries(re.sub(r"\\(un)?restrict .*", "", text)) for text in dumps]
        assert ours == theirs


def test_copies_keep_the_order(server: Server, tmp_path: Path) -> None:
    made = """
        CREATE TABLE t (word text PRIMARY KEY, v text UNIQUE); CREATE INDEX ON t (v text_pattern_ops); CREATE INDEX ON t (v) WHERE v < 'B';
        INSERT INTO t SELECT w || n, w || n FROM unnest('{B,a}'::text[]) w, generate_series(1, 1500) n"""
    query = "SELECT min(word), count(*) FILTER (WHERE v < 'B'), (SELECT count(*) FROM t WHERE v LIKE 'a1%') FROM t"
    with psycopg.connect(new_database(server.url, "english", "LOCALE 'en_US.UTF-8'"), autocommit=True) as connection:
        connection.execute(made)
        connection.execute(f"BACKUP DATABASE english INTO '{tmp_path}/backup'")
        connection.execute(f"RESTORE DATABASE english FROM '{tmp_path}/backup' INTO restored")
    new_database(server.url, "cloned", "TEMPLATE english LOCALE 'en_US.utf8'")
    with pytest.raises(psycopg.errors.InvalidParameterValue, match="differs from that of template"):
        new_database(server.url, "other", "TEMPLATE english LOCALE 'C'")
    for name, options in (("loaded", "LOCALE 'en_US.UTF-8'"), ("plain", "")):
        new_database(server.url, name, options)
    with psycopg.connect(server.url, autocommit=True) as connection, pytest.raises(psycopg.Error, match="need another locale"):
        connection.execute(f"RESTORE TABLE english.public.t FROM '{tmp_path}/backup' INTO plain")
    own_url, warnings = server.url.replace("postgresql:", "dsdb:").rpartition("/")[0], list[str]()
    with dsdb.connect(f"{own_url}/english", autocommit=True) as own:
        list(dump(own, str(tmp_path / "dump"), "parquet"))
    for name in ("loaded", "plain"):
        with dsdb.connect(f"{own_url}/{name}", autocommit=True) as own:
            list(load(own, str(tmp_path / "dump"), warn=warnings.append))
        assert len(warnings) == (name == "plain")
    for name in ("restored", "cloned", "loaded"):
        with psycopg.connect(make_conninfo(server.url, dbname=name), autocommit=True) as connection:
            assert connection.execute(query).fetchall() == [("a1", 1500, 612)], name
            assert connection.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == [], name
            assert connection.execute("SHOW lc_collate").fetchall() == [("en_US.UTF-8",)], name
