"""What PostgreSQL's clients say of the tables of a node: psql's backslash commands, and SQLAlchemy's reflection.

`psql_commands.txt` has psql's commands and their output.  DSDB_REWRITE=1 writes it anew.
"""

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest
import sqlalchemy as sa
from sqlalchemy.dialects.postgresql import ARRAY

from dsdb.node.embedded import open_embedded
from tests.differential.cliffs.rows_read import rows_read

SCRIPT = Path(__file__).parent / "psql_commands.txt"
PATIENCE_S = 60


def _escaped(text: str) -> str:
    return text.replace("\\", "\\\\").replace("'", "''")


@pytest.fixture(scope="module")
def port() -> Iterator[int]:
    node = open_embedded(None)
    yield node.address[1]
    node.close()


@pytest.mark.long
@pytest.mark.skipif(shutil.which("psql") is None, reason="psql is not installed")
def test_psql_describes_everything(port: int) -> None:
    """Each part of the file is a line that begins with \\ or has SQL, and what psql prints for it."""
    known = SCRIPT.read_text()
    commands = [part.splitlines()[0] for part in known.split("\n\n> ")[1:]]
    lines = [line for command in commands for line in (f"\\echo > '{_escaped(command)}'", command, "\\echo")]
    options = ["-h", "127.0.0.1", "-p", str(port), "-U", "root", "-XqA", "-P", "footer=off", "defaultdb"]
    done = subprocess.run(["psql", *options], input="\n".join(lines), capture_output=True, text=True, timeout=PATIENCE_S, check=True)
    printed = known.split("\n\n> ")[0] + "\n\n" + done.stdout.strip() + "\n"
    if os.environ.get("DSDB_REWRITE"):
        SCRIPT.write_text(printed)
    assert (done.stderr, printed) == ("", known)


def test_sqlalchemy_reflects_what_it_created(port: int) -> None:
    address = f"postgresql+psycopg://root@127.0.0.1:{port}"
    with sa.create_engine(f"{address}/defaultdb", isolation_level="AUTOCOMMIT", poolclass=sa.NullPool).connect() as connection:
        connection.execute(sa.text("CREATE DATABASE reflected"))
    engine = sa.create_engine(f"{address}/reflected", poolclass=sa.NullPool)
    made = sa.MetaData()
    sa.Table("parents", made, sa.Column("id", sa.Integer, sa.Identity(always=True)), sa.PrimaryKeyConstraint("id"), comment="above")
    sa.Table(
        "children",
        made,
        sa.Column("a", sa.BigInteger, primary_key=True, autoincrement=False),
        sa.Column("b", sa.String(20), primary_key=True, comment="second"),
        sa.Column("parent_id", sa.ForeignKey("parents.id", ondelete="CASCADE"), nullable=False, index=True),
        sa.Column("price", sa.Numeric(8, 2), sa.CheckConstraint("price > 0", name="positive"), server_default="1.50"),
        sa.Column("tags", ARRAY(sa.Text)),
        sa.UniqueConstraint("price", "parent_id", name="once"),
    )
    made.create_all(engine)
    found = sa.MetaData()
    found.reflect(engine)
    children, inspector = found.tables["children"], sa.inspect(engine)
    assert [(column.name, column.type.compile(engine.dialect), column.nullable) for column in children.columns] == [
        *(("a", "BIGINT", False), ("b", "VARCHAR(20)", False), ("parent_id", "INTEGER", False)),
        *(("price", "NUMERIC(8, 2)", True), ("tags", "TEXT[]", True)),
    ]
    assert [column.name for column in children.primary_key] == ["a", "b"]
    [key] = children.foreign_key_constraints
    assert (key.referred_table.name, key.column_keys, key.ondelete) == ("parents", ["parent_id"], "CASCADE")
    assert {(index.name, *index.columns.keys()) for index in children.indexes} == {("ix_children_parent_id", "parent_id")}
    assert [(each["name"], each["column_names"]) for each in inspector.get_unique_constraints("children")] == [
        ("once", ["price", "parent_id"])
    ]
    assert [(each["name"], each["sqltext"]) for each in inspector.get_check_constraints("children")] == [("positive", "price > 0::numeric")]
    assert (found.tables["parents"].comment, children.c.b.comment) == ("above", "second")
    identity = found.tables["parents"].c.id.identity
    assert identity is not None
    assert identity.always


def test_the_catalogue_gives_only_the_rows_that_a_query_needs(port: int) -> None:
    query = """
        SELECT a.attname, k.conname FROM (SELECT oid AS id FROM pg_class WHERE relname = 'wanted') c JOIN pg_attribute a ON attrelid = c.id
        LEFT JOIN pg_constraint k ON conrelid = c.id JOIN pg_index i ON indrelid = c.id"""
    with psycopg.connect(f"host=127.0.0.1 port={port} user=root dbname=defaultdb", autocommit=True) as connection:
        connection.execute("CREATE TABLE wanted (id INT PRIMARY KEY, word TEXT)")
        [(document,)] = connection.execute(f"EXPLAIN (ANALYZE, FORMAT JSON) {query}")
    assert rows_read(document[0]["Plan"]).total() in range(5, 9), document
