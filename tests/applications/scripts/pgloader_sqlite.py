# needs: psycopg[binary]
# apt: pgloader
"""A SQLite file is moved in twice, with its keys, indexes and sequences, and compared."""

import os
import sqlite3
import subprocess
import sys

import psycopg

source = sqlite3.connect("old.db")
source.executescript("""
CREATE TABLE owner (id INTEGER PRIMARY KEY AUTOINCREMENT, name VARCHAR(40) NOT NULL, since DATETIME DEFAULT CURRENT_TIMESTAMP, active BOOLEAN DEFAULT 1);
CREATE TABLE pet (id INTEGER PRIMARY KEY AUTOINCREMENT, owner_id INTEGER REFERENCES owner (id) ON DELETE CASCADE, note TEXT, weight REAL, fee DECIMAL(8,2), photo BLOB);
CREATE UNIQUE INDEX owner_name ON owner (name); CREATE INDEX pet_owner ON pet (owner_id);""")
source.executemany("INSERT INTO owner (name) VALUES (?)", [(f"ö{n}",) for n in range(100)])
source.executemany(
    "INSERT INTO pet VALUES (?, ?, ?, ?, ?, ?)",
    [(n, 1 + n % 100, f"a\t\\{n}\n" if n % 7 else None, n / 4, n / 2, bytes([1, n % 256])) for n in range(1, 2001)],
)
source.commit()
for _ in range(2):
    done = subprocess.run(
        ["pgloader", "--root-dir", os.getcwd() + "/rejects/", "old.db", sys.argv[1]],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=180,
    )
    assert not any([done.returncode, " ERROR " in done.stdout, " FATAL " in done.stdout]), done.stdout[:4000]
    with psycopg.connect(sys.argv[1]) as db:
        for query in ("SELECT * FROM pet ORDER BY id", "SELECT id, name, active FROM owner ORDER BY id"):
            assert db.execute(query).fetchall() == source.execute(query).fetchall(), query
        assert db.execute("INSERT INTO owner (name) VALUES ('new') RETURNING id").fetchone() == (101,)
        db.execute("DELETE FROM owner WHERE id = 1")
        assert db.execute("SELECT count(*) FROM pet").fetchone() == (1980,)
        assert db.execute("SELECT count(*) FROM pg_indexes WHERE schemaname = 'public'").fetchone() == (4,)
