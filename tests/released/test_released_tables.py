"""Tables of the first release take columns, constraints and indexes, and keep every row, also those in columnar blocks."""

import subprocess
from pathlib import Path
from typing import Any

import pytest

import dsdb
from dsdb.driver.connection import Connection

STORES = Path(__file__).parent / "25b3505" / "stores"
TABLES = {
    "one": ("every_type", "keys_down", "hidden", "large", "folded", "ingested", "changed", "parted"),
    "killed": ("folded", "acknowledged", "together", "unfinished"),
}
"""Tables to change, by data directory.  In `unfinished` a transaction had written many rows when its node was killed."""
CHANGES = (
    "ALTER TABLE {0} ADD COLUMN added INT NOT NULL DEFAULT 5, ADD COLUMN filled TIMESTAMPTZ DEFAULT now(), ADD COLUMN gone TEXT",
    "ALTER TABLE {0} ADD CONSTRAINT five CHECK (added = 5), DROP COLUMN gone",
    "CREATE INDEX ON {0} ({1}) INCLUDE (filled)",
)
"""{1}: all released columns, except in `large`, whose values are too large for a key."""


def rows_of(connection: Connection, table: str, columns: str) -> list[tuple[Any, ...]]:
    return sorted(connection.execute(f"SELECT {columns} FROM {table}").fetchall(), key=repr)


def columns_of(connection: Connection, table: str) -> list[str]:
    return [row[0] for row in connection.execute(f"SHOW COLUMNS FROM {table}").fetchall()]


@pytest.mark.long
@pytest.mark.parametrize("store", [pytest.param(name, marks=[pytest.mark.long] if name == "killed" else []) for name in TABLES])
def test_released_tables_change(store: str, tmp_path: Path) -> None:
    subprocess.run(["tar", "-xf", str(STORES / store / "store.tar.xz"), "-C", str(tmp_path)], check=True)
    (directory,) = tmp_path.iterdir()
    with dsdb.connect(directory, autocommit=True) as connection:
        columns = {table: columns_of(connection, table) for table in TABLES[store]}
        before = {table: rows_of(connection, table, ", ".join(columns[table])) for table in columns}
        for table in columns:
            keys = "added" if table == "large" else " DESC, ".join(columns[table])
            for text in CHANGES:
                connection.execute(text.format(table, keys))
        connection.execute("CREATE UNIQUE INDEX one ON folded (note, id)")
        if store == "one":
            connection.execute("ALTER TABLE changed ADD CONSTRAINT refers FOREIGN KEY (id) REFERENCES ingested (id)")
            connection.execute("ALTER TABLE changed ALTER COLUMN n TYPE BIGINT")
        check_rows(connection, columns, before)
    with dsdb.connect(directory, autocommit=True) as connection:
        check_rows(connection, columns, before)
        assert connection.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []
        connection.execute("INSERT INTO folded (id, note) VALUES (-1, 'new')")
        assert connection.execute("SELECT id, added FROM folded WHERE note = 'new'").fetchall() == [(-1, 5)]
        with pytest.raises(dsdb.IntegrityError):
            connection.execute("UPDATE folded SET added = 6 WHERE id = 1")


def check_rows(connection: Connection, columns: dict[str, list[str]], before: dict[str, list[tuple[Any, ...]]]) -> None:
    """Check that all rows are what they were, and have the new columns' values."""
    for table, names in columns.items():
        assert columns_of(connection, table) == [*names, "added", "filled"]
        assert rows_of(connection, table, ", ".join(names)) == before[table]
        counts = connection.execute(f"SELECT count(*), count(filled), coalesce(sum(added), 0) FROM {table}").fetchall()
        assert counts == [(len(before[table]), len(before[table]), 5 * len(before[table]))]
