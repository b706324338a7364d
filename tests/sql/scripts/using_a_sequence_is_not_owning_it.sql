# A child and a copy use the sequence of a SERIAL, but only its own column owns it.
CREATE TABLE sp (id serial); CREATE TABLE sc () INHERITS (sp); CREATE TABLE sl (LIKE sp INCLUDING ALL);
---
CREATE TABLE
CREATE TABLE
CREATE TABLE

SELECT t, pg_get_serial_sequence(t, 'id') FROM unnest(ARRAY['sp', 'sc', 'sl']) t ORDER BY t;
---
t | pg_get_serial_sequence
sc | NULL
sl | NULL
sp | public.sp_id_seq
SELECT 3

INSERT INTO sl DEFAULT VALUES; TRUNCATE sc, sl RESTART IDENTITY; SELECT nextval('sp_id_seq');
---
INSERT 0 1
TRUNCATE TABLE
nextval
2
SELECT 1

# A column can own a sequence that it does not use.
ALTER SEQUENCE sp_id_seq OWNED BY NONE; CREATE SEQUENCE other OWNED BY sp.id; SELECT nextval('other'), pg_get_serial_sequence('sp', 'id');
---
ALTER SEQUENCE
CREATE SEQUENCE
nextval | pg_get_serial_sequence
1 | public.other
SELECT 1

TRUNCATE sp RESTART IDENTITY; SELECT nextval('other'), nextval('sp_id_seq');
---
TRUNCATE TABLE
nextval | nextval
1 | 3
SELECT 1
