"""A schema change runs no more lines of Python beside many tables, views and functions than beside a few."""

import gc
import sys
from collections import Counter
from types import FrameType
from typing import Any

import pytest
import trio

from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase

MORE = 40
OTHERS = """
CREATE TABLE other{0} (id serial PRIMARY KEY, n int UNIQUE CHECK (n > 0));
CREATE VIEW view{0} AS SELECT n FROM other{0};
CREATE FUNCTION function{0}() RETURNS int LANGUAGE sql AS 'SELECT 1'
"""
CHANGES = """
CREATE SCHEMA s
CREATE TYPE e AS ENUM ('a')
CREATE DOMAIN d AS int
CREATE TYPE c AS (x int)
CREATE SEQUENCE q
CREATE TABLE a (id int NOT NULL, n int, t varchar(5), e e, d d, c c, k serial)
ALTER SEQUENCE q OWNED BY a.id
ALTER TABLE a ALTER id SET DEFAULT nextval('q')
ALTER TABLE a ADD PRIMARY KEY (id)
CREATE TABLE b (LIKE a)
ALTER TABLE b ADD CONSTRAINT fk FOREIGN KEY (n) REFERENCES a
ALTER TABLE a ADD CONSTRAINT ck CHECK (n > 0), ADD CONSTRAINT uq UNIQUE (n)
ALTER TABLE a ADD more int DEFAULT 1
ALTER TABLE a ALTER more SET NOT NULL
ALTER TABLE a ALTER more TYPE bigint
ALTER TABLE a ALTER t TYPE varchar(9)
ALTER TABLE a RENAME more TO most
ALTER TABLE a DROP most
ALTER TABLE a DROP k
CREATE INDEX i ON a (lower(t))
ALTER INDEX i RENAME TO j
DROP INDEX j
CREATE VIEW v AS SELECT id FROM a
CREATE OR REPLACE VIEW v AS SELECT id, n FROM a
ALTER VIEW v RENAME TO w
DROP VIEW w
CREATE MATERIALIZED VIEW m AS SELECT id FROM a
DROP MATERIALIZED VIEW m
CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'
CREATE TRIGGER g BEFORE INSERT ON a FOR EACH ROW EXECUTE FUNCTION f()
ALTER FUNCTION f RENAME TO h
DROP TRIGGER g ON a
DROP FUNCTION h
CREATE POLICY y ON a USING (n > 0)
DROP POLICY y ON a
CREATE STATISTICS z ON id, n FROM a
COMMENT ON TABLE a IS 'a'
GRANT SELECT ON a TO PUBLIC
CREATE ROLE o
GRANT SELECT ON a TO o
REASSIGN OWNED BY o TO root
DROP OWNED BY o
DROP ROLE o
CREATE EXTENSION hstore
ALTER TABLE a ADD h hstore
DROP EXTENSION hstore CASCADE
DROP EXTENSION IF EXISTS hstore
CREATE PUBLICATION u FOR TABLE a
ALTER PUBLICATION u ADD TABLE b
DROP PUBLICATION u
CREATE TEXT SEARCH DICTIONARY x (TEMPLATE = simple)
CREATE TEXT SEARCH CONFIGURATION x (COPY = english)
ALTER TEXT SEARCH CONFIGURATION x ALTER MAPPING FOR word WITH x
DROP TEXT SEARCH DICTIONARY x CASCADE
ALTER TYPE e ADD VALUE 'b'
ALTER TYPE e RENAME VALUE 'a' TO 'c'
ALTER TYPE e RENAME TO e2
ALTER DOMAIN d ADD CHECK (VALUE > 0)
ALTER TYPE c ADD ATTRIBUTE y int
ALTER TYPE c RENAME ATTRIBUTE y TO z
ALTER SEQUENCE q RENAME TO r
CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id)
CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1)
ALTER TABLE p DETACH PARTITION p1
ALTER TABLE p ATTACH PARTITION p1 FOR VALUES IN (1)
ALTER TABLE b ADD FOREIGN KEY (id) REFERENCES p
DROP TABLE p CASCADE
TRUNCATE a, b
ALTER TABLE b DROP CONSTRAINT fk
ALTER TABLE a DROP CONSTRAINT uq
ALTER TABLE a DROP CONSTRAINT a_pkey
ALTER TABLE b RENAME TO b2
ALTER TABLE b2 SET SCHEMA s
ALTER SCHEMA s RENAME TO s2
DROP SCHEMA s2 CASCADE
DROP TABLE a
DROP TABLE IF EXISTS absent
DROP TYPE e2
DROP TYPE c
DROP DOMAIN d
""".strip().splitlines()


async def lines_by_function(database: LocalDatabase, session: SessionState, statement: str) -> Counter[str]:
    lines = Counter[str]()

    def count(frame: FrameType, _event: str, _argument: object) -> Any:
        lines[frame.f_code.co_qualname] += 1
        return count

    before = sys.gettrace()
    gc.disable()
    sys.settrace(lambda frame, *_: count if frame.f_globals.get("__name__", "").startswith("dsdb.sql") else None)
    try:
        await database.run(session, statement)
    finally:
        sys.settrace(before)
        gc.enable()
    return lines


@pytest.mark.long
@pytest.mark.parametrize("form", ["{}", "BEGIN; {}; COMMIT"])
def test_no_schema_change_looks_at_unrelated_objects(form: str, monkeypatch: pytest.MonkeyPatch) -> None:
    # Earlier tests would decide at which statement this cache is emptied.
    monkeypatch.setattr("dsdb.sql.catalog.row_layouts._RECENT_MAX", sys.maxsize)

    async def scenario() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()
        counts = []
        for numbers in (range(1), range(1, 1 + MORE)):
            await database.run(session, f"BEGIN; {'; '.join(map(OTHERS.format, numbers))}; COMMIT")
            for change in CHANGES:  # fills the caches and indexes
                await database.run(session, form.format(change))
            counts.append([await lines_by_function(database, session, form.format(change)) for change in CHANGES])
        database.close()
        grown = [
            f"{change}: {[name for name, lines in (many - few).items() if lines >= MORE][:6]}"
            for change, few, many in zip(CHANGES, *counts, strict=True)
            if max((many - few).values(), default=0) >= MORE
        ]
        assert not grown, "\n".join(grown)

    trio.run(scenario)
