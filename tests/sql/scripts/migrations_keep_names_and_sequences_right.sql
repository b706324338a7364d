# A table that replaces a renamed one gets names of its own.
CREATE TABLE t (id SERIAL PRIMARY KEY, n INT CHECK (n > 0)); ALTER TABLE t RENAME TO old; CREATE TABLE t (id INT PRIMARY KEY, n INT CHECK (n > 0));
---
CREATE TABLE
ALTER TABLE
CREATE TABLE

CREATE TABLE the_name_of_this_table_goes_on_and_on_and_on (and_so_does_the_name_of_this_column INT UNIQUE REFERENCES t);
---
CREATE TABLE

SELECT conname FROM pg_constraint WHERE connamespace = 2200 ORDER BY 1;
---
conname
t_n_check
t_n_check1
t_pkey
t_pkey1
the_name_of_this_table_goes_o_and_so_does_the_name_of_this__key
the_name_of_this_table_goes_o_and_so_does_the_name_of_this_fkey
SELECT 6

# The sequence of a SERIAL stays with its column, whatever its type and default.
ALTER TABLE old ALTER id TYPE TEXT COLLATE "C"; INSERT INTO old (n) VALUES (1) RETURNING id;
---
ALTER TABLE
id
1
INSERT 0 1

ALTER TABLE old ALTER id TYPE UUID USING gen_random_uuid();
---
42804 default for column "id" cannot be cast automatically to type uuid

ALTER TABLE old ALTER id DROP DEFAULT; SELECT pg_get_serial_sequence('old', 'id');
---
ALTER TABLE
pg_get_serial_sequence
public.t_id_seq
SELECT 1

DROP TABLE old; SELECT nextval('t_id_seq');
---
42P01 relation "t_id_seq" does not exist

# Index expressions follow the types of their columns.
CREATE TABLE x (a INT); CREATE INDEX ON ONLY x ((a + 1)); INSERT INTO x VALUES (1);
---
CREATE TABLE
CREATE INDEX
INSERT 0 1

ALTER TABLE x ALTER a TYPE BIGINT; INSERT INTO x VALUES (5000000000);
---
ALTER TABLE
INSERT 0 1

ALTER TABLE x ALTER a TYPE NUMERIC; INSERT INTO x VALUES (1.5); SELECT a FROM x WHERE a + 1 > 2 ORDER BY 1;
---
ALTER TABLE
INSERT 0 1
a
1.5
5000000000
SELECT 2

CREATE TABLE g (a INT, b INT GENERATED ALWAYS AS (a * 2) STORED); ALTER TABLE g ALTER b TYPE INT USING 7;
---
42611 cannot specify USING when altering type of generated column
detail: Column "b" is a generated column.

# Bounds at the ends of a sequence's type move with it.
CREATE SEQUENCE down AS SMALLINT INCREMENT -1 MAXVALUE 32767; ALTER SEQUENCE down AS INT;
   SELECT min_value, max_value FROM pg_sequences WHERE sequencename = 'down';
---
CREATE SEQUENCE
ALTER SEQUENCE
min_value | max_value
-2147483648 | 2147483647
SELECT 1
