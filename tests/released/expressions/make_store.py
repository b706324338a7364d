"""Writes store.tar.xz: stored expressions as 86c58855 wrote them, with types by name and times without zones.  Run it with that version."""

import tarfile
import tempfile
from pathlib import Path

import dsdb

STATEMENTS = """
CREATE SCHEMA app
CREATE TYPE app.mood AS ENUM ('sad', 'calm', 'glad')
CREATE TYPE app.lone AS ENUM ('a')
SET search_path = app, public
CREATE TABLE t (id int PRIMARY KEY, m mood DEFAULT 'calm'::mood CHECK (m <> 'sad'), at timestamptz CHECK (t.at >= '2020-01-01'), s text)
ALTER TABLE t ADD day date GENERATED ALWAYS AS (at::date) STORED, ADD is_calm bool GENERATED ALWAYS AS (m = 'calm') STORED
ALTER TABLE t ALTER s SET DEFAULT 'calm'
CREATE INDEX by_day ON t ((at::date))
CREATE INDEX early ON t (id) WHERE at < '2020-03-02'
CREATE UNIQUE INDEX one_calm ON t (at) WHERE m = 'calm'
CREATE TABLE labelled (m mood)
CREATE INDEX by_label ON labelled ((m::text))
INSERT INTO t (id, at) VALUES (1, '2020-03-01 20:00+00')
INSERT INTO t (id, at, m) VALUES (2, '2020-03-02 01:00+00', 'glad')
INSERT INTO t (id, at, m) SELECT n, timestamptz '2021-01-01' + n * interval '1 day', 'glad' FROM generate_series(10, 300) n
CREATE VIEW calm AS SELECT * FROM t WHERE m = 'calm' AND s = 'calm'
CREATE VIEW typed AS SELECT 'a'::lone::text AS label
CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM t WHERE m IN ('calm'::mood)
CREATE ROLE ann
GRANT USAGE ON SCHEMA app TO ann
GRANT SELECT ON t, calm TO ann
ALTER TABLE t ENABLE ROW LEVEL SECURITY
CREATE POLICY p ON t USING (m = 'calm' AND id IN (SELECT id FROM calm WHERE m <> 'sad'))
ALTER TABLE t RENAME m TO feels
"""


def _data_only(each: tarfile.TarInfo) -> tarfile.TarInfo | None:
    each.uid, each.gid, each.uname, each.gname = 0, 0, "", ""
    return None if Path(each.name).name.startswith(("LOG", "dsdb.log")) else each


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        with dsdb.connect(Path(folder) / "store", autocommit=True) as connection:
            for statement in STATEMENTS.strip().split("\n"):
                connection.execute(statement)
        with tarfile.open(Path(__file__).parent / "store.tar.xz", "w:xz", preset=9) as archive:
            archive.add(Path(folder) / "store", "store", filter=_data_only)
