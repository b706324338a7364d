# A new table has only the modifiers that were declared.
CREATE TABLE t (id int PRIMARY KEY, s varchar(3), n int8, p numeric(6,2)); INSERT INTO t VALUES (1, 'a', 5, 1.5);
---
CREATE TABLE
INSERT 0 1

CREATE TABLE made AS SELECT 0::numeric AS a, id * 1.2 AS b, p, p::numeric AS c, s::varchar AS d, coalesce(p, p) AS e, localtime(2) AS f FROM t;
---
SELECT 1

UPDATE made SET a = 0.75, b = 0.755, p = 0.755, c = 0.755, d = 'longer', e = 0.755, f = '1:2:3.456' RETURNING *;
---
a | b | p | c | d | e | f
0.75 | 0.755 | 0.76 | 0.755 | longer | 0.76 | 01:02:03.46
UPDATE 1

# So have the fields of a record, and the variables of a polymorphic function.
CREATE FUNCTION pair() RETURNS record LANGUAGE sql AS 'SELECT 0.0 AS tax, 1 AS n';
---
CREATE FUNCTION

CREATE FUNCTION fields() RETURNS SETOF text LANGUAGE plpgsql AS $$ DECLARE r record; v numeric(4,1) := 0; BEGIN
  SELECT 0.0 AS tax, v INTO r; r.tax := 0.19; r.v := 0.19; RETURN NEXT r::text;
  r := ROW(0.0, v); r.f1 := 0.19; r.f2 := 0.19; RETURN NEXT r::text;
  r := pair(); r.tax := 0.19; RETURN NEXT r::text;
  UPDATE t SET n = n RETURNING id * 1.0 AS tax, p INTO r; r.tax := 0.199; r.p := 0.199; RETURN NEXT r::text;
  EXECUTE 'SELECT $1 AS tax' INTO r USING 0.0; r.tax := 0.19; RETURN NEXT r::text;
  FOREACH r IN ARRAY ARRAY[ROW(0.0)] LOOP r.f1 := 0.19; RETURN NEXT r::text; END LOOP; END $$;
---
CREATE FUNCTION

SELECT fields();
---
fields
(0.19,0.2)
(0.19,0.2)
(0.19,1)
(0.199,0.20)
(0.19)
(0.19)
SELECT 6

CREATE FUNCTION other(x anyelement) RETURNS anyelement LANGUAGE plpgsql AS 'BEGIN x := 0.199; RETURN x; END';
---
CREATE FUNCTION

CREATE FUNCTION other_field(r record) RETURNS text LANGUAGE plpgsql AS 'BEGIN r.f1 := 0.199; RETURN r; END';
---
CREATE FUNCTION

SELECT other(0.0), other(p), other_field(ROW(0.0)) FROM t;
---
other | other | other_field
0.199 | 0.199 | (0.199)
SELECT 1

SELECT json_populate_record(ROW(0.0), '{"f1": 0.19}')::text AS filled;
---
filled
(0.19)
SELECT 1

WITH RECURSIVE r (a) AS (SELECT ARRAY[1.0] UNION ALL SELECT a || 0.25 FROM r WHERE cardinality(a) < 2) SELECT a::text FROM r;
---
a
{1.0}
{1.0,0.25}
SELECT 2

# pg_dump first writes a view of NULLs, if the view needs a primary key.
CREATE VIEW totals AS SELECT NULL::varchar(3) AS s, NULL::numeric AS sum;
---
CREATE VIEW

CREATE OR REPLACE VIEW totals AS SELECT s, sum(n) FROM t GROUP BY id; SELECT * FROM totals;
---
CREATE VIEW
s | sum
a | 5
SELECT 1

CREATE VIEW v AS SELECT id, id * 1.2 AS gross, p::numeric AS p FROM t;
---
CREATE VIEW

CREATE OR REPLACE VIEW v AS SELECT id, id * 1.19 AS gross, p::numeric AS p FROM t;
---
CREATE VIEW

CREATE OR REPLACE VIEW v AS SELECT id, (id * 1.19)::numeric(8,1) AS gross, p::numeric AS p FROM t;
---
42P16 cannot change data type of view column "gross" from numeric to numeric(8,1)

# The rows of a view have its declared types, also in triggers.
CREATE FUNCTION doubled(v) RETURNS numeric LANGUAGE sql AS 'SELECT $1.gross * 2';
---
CREATE FUNCTION

CREATE FUNCTION all_rows() RETURNS SETOF v LANGUAGE sql STABLE AS 'SELECT * FROM v';
---
CREATE FUNCTION

SELECT doubled(v), v::text, (SELECT gross FROM all_rows()) FROM v;
---
doubled | v | gross
2.38 | (1,1.19,1.50) | 1.19
SELECT 1

UPDATE v SET id = id RETURNING doubled(v), gross;
---
doubled | gross
2.38 | 1.19
UPDATE 1

CREATE FUNCTION passed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
---
CREATE FUNCTION

CREATE TRIGGER passing INSTEAD OF INSERT OR UPDATE ON v FOR EACH ROW EXECUTE FUNCTION passed();
---
CREATE TRIGGER

UPDATE v SET gross = gross + 0.0001 WHERE p = 1.5 AND gross > 1 RETURNING *;
---
id | gross | p
1 | 1.1901 | 1.50
UPDATE 1

INSERT INTO v VALUES (2, 0.12345, 0.12345) RETURNING *;
---
id | gross | p
2 | 0.12345 | 0.12345
INSERT 0 1

# The bound of a partition is not rounded to an inferred scale.
CREATE TABLE parts (n int) PARTITION BY RANGE ((n * 0.1)); CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (0.14);
---
CREATE TABLE
CREATE TABLE

INSERT INTO parts VALUES (1); SELECT * FROM parts WHERE n * 0.1 < 0.12;
---
INSERT 0 1
n
1
SELECT 1
