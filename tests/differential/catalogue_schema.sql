-- One of everything that the catalogue describes.  Each statement stands on a line of its own, or goes on in indented lines.
CREATE ROLE clerk LOGIN CONNECTION LIMIT 5 VALID UNTIL '2100-01-01 00:00:00+00';
CREATE ROLE staff CREATEDB NOINHERIT;
GRANT staff TO clerk WITH ADMIN OPTION;
CREATE SCHEMA "Shop" AUTHORIZATION staff;
CREATE TYPE mood AS ENUM ('calm', 'glad');
CREATE TYPE "Shop".state AS ENUM ('open', 'paid');
ALTER TYPE "Shop".state ADD VALUE 'sent';
CREATE SEQUENCE tickets AS smallint START 10 INCREMENT 5 MAXVALUE 1000 CYCLE;
CREATE SEQUENCE unused;
SELECT nextval('tickets');
CREATE TABLE every_type (a bool, b smallint, c int, d bigint, e real, f float8, g numeric, h numeric(10, 2), i text, j varchar(20),
    k char(3), l bytea, m uuid, n date, o time(3), p timestamp, q timestamptz(0), r interval, s json, t jsonb, u int[], v varchar(5)[],
    w mood, x mood[], y bit(3), z varbit(9));
CREATE TABLE customers (id serial PRIMARY KEY, mail varchar(80) NOT NULL UNIQUE, ticket int DEFAULT nextval('tickets'),
    m mood DEFAULT 'calm', joined timestamptz DEFAULT now(), boss int REFERENCES customers ON DELETE SET NULL);
CREATE TABLE "Shop".orders (id bigint GENERATED ALWAYS AS IDENTITY (START 100 CYCLE), line smallint, customer int NOT NULL,
    price numeric(8, 2) CHECK (price >= 0), qty int DEFAULT 1, twice int GENERATED ALWAYS AS (qty * 2) STORED, s "Shop".state,
    PRIMARY KEY (id, line), CONSTRAINT few CHECK (qty < line),
    CONSTRAINT buyer FOREIGN KEY (customer) REFERENCES customers ON UPDATE CASCADE DEFERRABLE INITIALLY DEFERRED);
CREATE TABLE notes (order_id bigint, line smallint, body text, UNIQUE NULLS NOT DISTINCT (order_id, line),
    FOREIGN KEY (order_id, line) REFERENCES "Shop".orders MATCH FULL);
ALTER TABLE notes ADD CONSTRAINT late CHECK (line > 0) NOT VALID;
CREATE SEQUENCE note_numbers OWNED BY notes.line;
CREATE UNIQUE INDEX by_mail ON customers (lower(mail));
CREATE INDEX by_customer ON "Shop".orders (customer, price DESC) INCLUDE (qty) WHERE qty > 1;
CREATE INDEX by_kinds ON every_type (a, b, d, e, f, g, i, j, k, l, m, n, o, p, q, r, w);
CREATE VIEW owed AS SELECT c.mail, sum(o.price) AS total FROM customers c JOIN "Shop".orders o ON o.customer = c.id GROUP BY c.mail;
CREATE VIEW "Shop".large AS SELECT mail FROM owed WHERE total > 100;
CREATE MATERIALIZED VIEW counted AS SELECT count(*) AS n FROM notes;
CREATE INDEX by_count ON counted (n);
COMMENT ON TABLE customers IS 'people';
COMMENT ON COLUMN customers.mail IS 'address';
COMMENT ON INDEX by_mail IS 'without case';
COMMENT ON CONSTRAINT few ON "Shop".orders IS 'not many';
COMMENT ON CONSTRAINT customers_pkey ON customers IS 'the key';
COMMENT ON VIEW owed IS 'debts';
GRANT USAGE ON SCHEMA "Shop" TO clerk;
GRANT SELECT, INSERT ON customers TO clerk WITH GRANT OPTION;
GRANT UPDATE (body) ON notes TO staff;
GRANT SELECT ON owed TO PUBLIC;
GRANT USAGE ON SEQUENCE tickets TO clerk;
ALTER TABLE notes OWNER TO clerk;
ALTER DEFAULT PRIVILEGES IN SCHEMA "Shop" GRANT SELECT ON TABLES TO clerk;
ALTER TABLE customers ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON customers FOR UPDATE TO clerk USING (id > 0) WITH CHECK (boss IS NULL);
CREATE FUNCTION "Shop".of_mood(m mood, VARIADIC ids int[] DEFAULT '{}') RETURNS SETOF customers
    LANGUAGE sql STABLE SECURITY DEFINER ROWS 7 SET search_path = public AS 'SELECT * FROM customers';
CREATE FUNCTION note_count(OUT n bigint) STRICT RETURN (SELECT count(body) FROM notes);
CREATE PROCEDURE tidy(INOUT n int) LANGUAGE plpgsql AS 'BEGIN END';
COMMENT ON PROCEDURE tidy IS 'does nothing';
REVOKE ALL ON PROCEDURE tidy FROM PUBLIC;
GRANT EXECUTE ON FUNCTION note_count TO clerk WITH GRANT OPTION;
GRANT USAGE ON TYPE mood TO clerk;
PREPARE by_id (int, text) AS SELECT $1, $2;
DECLARE held SCROLL CURSOR WITH HOLD FOR SELECT 1;
