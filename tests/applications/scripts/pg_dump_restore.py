# needs: psycopg[binary]
"""A database is dumped by pg_dump, emptied, restored by psql, and compared."""

import subprocess
import sys

import psycopg

url = sys.argv[1]
PLAIN = """
CREATE SCHEMA archive;
CREATE TYPE loan_state AS ENUM ('out', 'back');
CREATE SEQUENCE card_numbers START 500;
CREATE TABLE readers (id serial PRIMARY KEY, mail varchar(80) NOT NULL UNIQUE, card int DEFAULT nextval('card_numbers'),
                      likes text[], facts jsonb DEFAULT '{}', changed timestamptz DEFAULT now());
CREATE TABLE loans (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, reader int NOT NULL REFERENCES readers ON DELETE CASCADE,
                    state loan_state DEFAULT 'out', fee numeric(6,2) CHECK (fee >= 0), twice numeric GENERATED ALWAYS AS (fee * 2) STORED);
CREATE TABLE archive.notes (word text, scan bytea);
CREATE INDEX open_loans ON loans (reader, fee DESC) WHERE state = 'out';
CREATE UNIQUE INDEX by_mail ON readers (lower(mail));
COMMENT ON TABLE loans IS 'who has what';
INSERT INTO readers (mail, likes) SELECT 'r' || i, ARRAY['a b', NULL] FROM generate_series(1, 20) i;
INSERT INTO loans (reader, fee) SELECT id, 1.25 FROM readers;
INSERT INTO archive.notes VALUES (E'tab\\t and \\\\', '\\x00ff');
CREATE VIEW owed AS SELECT r.mail, sum(l.fee) AS fees FROM readers r JOIN loans l ON l.reader = r.id WHERE l.state IN ('out') GROUP BY r.mail;
CREATE MATERIALIZED VIEW counted AS SELECT count(*) AS n FROM loans;
"""
CODE = """
CREATE FUNCTION fees_of(who int) RETURNS numeric LANGUAGE sql STABLE AS 'SELECT sum(fee) FROM public.loans WHERE reader = who';
CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.changed = now(); RETURN NEW; END $$;
CREATE TRIGGER touched BEFORE UPDATE ON readers FOR EACH ROW EXECUTE FUNCTION touch();
"""
EMPTY = (
    "DROP MATERIALIZED VIEW counted; DROP VIEW owed; DROP TABLE loans, readers, archive.notes; DROP SCHEMA archive;"
    "DROP SEQUENCE card_numbers; DROP TYPE loan_state"
)


def round_trip(c, empty):
    def contents():
        return [c.execute(f"SELECT * FROM {t} ORDER BY 1").fetchall() for t in ("readers", "loans", "archive.notes", "owed", "counted")]

    before = contents()
    dump = subprocess.run(["pg_dump", url], stdout=subprocess.PIPE, check=True).stdout
    c.execute(empty)
    subprocess.run(["psql", "-Xq", "-v", "ON_ERROR_STOP=1", url], input=dump, stdout=subprocess.DEVNULL, check=True)
    assert contents() == before
    new = c.execute("INSERT INTO readers (mail) VALUES (gen_random_uuid()::text) RETURNING id, card").fetchone()
    assert new[0] > max(r[0] for r in before[0])
    assert new[1] > max(r[2] for r in before[0])


with psycopg.connect(url, autocommit=True, prepare_threshold=None) as c:
    c.execute(PLAIN)
    round_trip(c, EMPTY)
    print("ok   without functions", flush=True)
    c.execute(CODE)
    round_trip(c, EMPTY + "; DROP FUNCTION touch, fees_of")
    assert c.execute("UPDATE readers SET card = 1 WHERE mail = 'r1' RETURNING changed = now(), fees_of(id)::text").fetchone() == (
        True,
        "1.25",
    )
