"""A database whose backups and dumps the release 86c58855 wrote, but could not read.  This module also writes `86c58855.tar.xz`:

cd RELEASE && python PATH/TO/faulty_schemas.py PATH/TO/86c58855.tar.xz
"""

import sys
import tarfile
import tempfile
import time
from pathlib import Path

import dsdb
from dsdb.cli.dump import dump
from dsdb.driver.connection import Connection

SCHEMA = """
CREATE SCHEMA app;
SET search_path = app, public;
CREATE TYPE app.state AS ENUM ('open', 'closed');
CREATE TABLE app.tickets (id INT PRIMARY KEY, s state DEFAULT 'open'::state CHECK (s <> 'closed'::state OR id > 1), note TEXT);
CREATE INDEX i ON app.tickets (note) WHERE s = 'open';
COMMENT ON INDEX app.i IS 'open ones';
CREATE VIEW app.open_tickets AS SELECT id FROM tickets WHERE s = 'open'::state;
INSERT INTO app.tickets (id, note) VALUES (1, 'a'), (2, 'b');
RESET search_path;
CREATE SCHEMA shop;
SET app.hidden = '';
SET search_path = shop;
CREATE TYPE state AS ENUM ('sold');
CREATE TABLE items (s state DEFAULT 'sold'::state CHECK (s::text <> current_setting('app.hidden')));
CREATE VIEW sold AS SELECT s FROM items WHERE s = 'sold'::state;
INSERT INTO items DEFAULT VALUES;
RESET search_path;
CREATE TABLE owners (id INT PRIMARY KEY, unused INT, number INT, code TEXT, maybe SERIAL);
CREATE SEQUENCE idle OWNED BY owners.unused;
CREATE SEQUENCE numbers START 100 INCREMENT 10 OWNED BY owners.number;
CREATE SEQUENCE app.codes;
ALTER TABLE owners ALTER number SET DEFAULT nextval('numbers');
ALTER TABLE owners ALTER maybe DROP NOT NULL;
CREATE TABLE borrowers (n BIGINT DEFAULT nextval('numbers'), twice BIGINT GENERATED ALWAYS AS (n * 2) STORED);
SELECT nextval('idle'), nextval('idle');
INSERT INTO owners (id) VALUES (1);
INSERT INTO owners (id, number, maybe) VALUES (2, NULL, NULL);
INSERT INTO borrowers DEFAULT VALUES;
CREATE TABLE tasks (id INT PRIMARY KEY CHECK (id > 0), owner INT REFERENCES owners, due TIMESTAMPTZ CONSTRAINT ahead CHECK (due > now()));
CREATE INDEX by_day ON tasks ((due::date));
CREATE TABLE divisors (n INT PRIMARY KEY);
INSERT INTO divisors VALUES (2), (5);
CREATE MATERIALIZED VIEW shares AS SELECT 10 / n AS share FROM divisors;
CREATE MATERIALIZED VIEW counted AS SELECT count(*) AS n FROM divisors;
CREATE VIEW over_counted AS TABLE counted;
CREATE MATERIALIZED VIEW recounted AS TABLE over_counted;
INSERT INTO divisors VALUES (0);
CREATE ROLE clerk;
GRANT SELECT ON owners TO clerk;
CREATE POLICY known ON owners TO clerk USING (id IN (SELECT n FROM divisors));
INSERT INTO tasks VALUES (1, 1, now() + '1 microsecond');
"""
LATER = """
SET search_path = app, public;
UPDATE tickets SET s = 'closed' WHERE id = 2;
RESET search_path;
INSERT INTO borrowers DEFAULT VALUES;
DELETE FROM borrowers WHERE n = 110
"""
PLAIN = """
CREATE TABLE owners (id INT PRIMARY KEY, unused INT, maybe SERIAL, due TIMESTAMPTZ CHECK (due > now()));
CREATE SEQUENCE idle INCREMENT 5 OWNED BY owners.unused;
ALTER TABLE owners ALTER maybe DROP NOT NULL;
SELECT nextval('idle');
INSERT INTO owners (id, maybe, due) VALUES (1, NULL, now() + '1 microsecond');
"""
"""Only tables and sequences in `public`, for which a dump has version 1."""


def _write(connection: Connection, place: Path) -> None:
    connection.execute(SCHEMA)
    time.sleep(0.01)
    connection.execute(f"BACKUP INTO '{place}/backup'; {LATER}; BACKUP INTO '{place}/backup' INCREMENTAL")
    connection.execute(f"BACKUP TABLE owners INTO '{place}/owners'")
    list(dump(connection, f"{place}/dump", "csv"))
    connection.execute("CREATE DATABASE plain")
    with connection.clone("plain") as plain:
        plain.autocommit = True
        plain.execute(PLAIN)
        list(dump(plain, f"{place}/plain", "csv"))


def _without_owner(info: tarfile.TarInfo) -> tarfile.TarInfo:
    info.uid, info.gid, info.uname, info.gname = 0, 0, "", ""
    return info


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch, dsdb.connect(autocommit=True) as opened, tarfile.open(sys.argv[1], "w:xz") as archive:
        _write(opened, Path(scratch))
        for each in sorted(Path(scratch).iterdir()):
            archive.add(each, each.name, filter=_without_owner)
