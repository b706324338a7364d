# Stored expressions call users' functions by id.
CREATE SCHEMA app;
---
CREATE SCHEMA

CREATE FUNCTION app.gross(net numeric, rate numeric = 0.2) RETURNS numeric LANGUAGE sql IMMUTABLE AS $$ SELECT net * (1 + rate) $$;
---
CREATE FUNCTION

CREATE FUNCTION slug(text) RETURNS text LANGUAGE sql IMMUTABLE STRICT AS $$ SELECT lower(coalesce($1, '?')) $$;
---
CREATE FUNCTION

CREATE FUNCTION digit_sum(n int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$
  DECLARE total int := 0;
  BEGIN WHILE n > 0 LOOP total := total + n % 10; n := n / 10; END LOOP; RETURN total; END $$;
---
CREATE FUNCTION

CREATE FUNCTION is_number(t text) RETURNS bool LANGUAGE plpgsql IMMUTABLE AS $$
  BEGIN PERFORM t::numeric; RETURN digit_sum(length(t)) > 0; EXCEPTION WHEN invalid_text_representation THEN RETURN false; END $$;
---
CREATE FUNCTION

CREATE FUNCTION all_positive(int[]) RETURNS bool LANGUAGE sql IMMUTABLE AS $$ SELECT bool_and(x > 0) FROM unnest($1) x $$;
---
CREATE FUNCTION

CREATE TABLE counter (n int);
---
CREATE TABLE

INSERT INTO counter VALUES (0);
---
INSERT 0 1

CREATE FUNCTION next_id() RETURNS int LANGUAGE sql AS $$ UPDATE counter SET n = n + 1 RETURNING n $$;
---
CREATE FUNCTION

CREATE TABLE item (
  id int PRIMARY KEY DEFAULT next_id(), name text, net numeric, code text CHECK (is_number(code)), sizes int[] CHECK (all_positive(sizes)),
  gross numeric GENERATED ALWAYS AS (app.gross(net, rate => 0.5)) STORED, digits int GENERATED ALWAYS AS (digit_sum(id * 19)) STORED);
---
CREATE TABLE

CREATE UNIQUE INDEX by_slug ON item (slug(name));
---
CREATE INDEX

INSERT INTO item (name, net, code, sizes) VALUES ('A', 10, '1.5', '{1}'), ('b', 20, NULL, NULL) RETURNING *;
---
23514 new row for relation "item" violates check constraint "item_code_check"
detail: Failing row contains (2, b, 20, null, null, 30.0, 11).

INSERT INTO item (name) VALUES ('a');
---
23514 new row for relation "item" violates check constraint "item_code_check"
detail: Failing row contains (1, a, null, null, null, null, 10).

INSERT INTO item (code) VALUES ('x');
---
23514 new row for relation "item" violates check constraint "item_code_check"
detail: Failing row contains (1, null, null, x, null, null, 10).

INSERT INTO item (code, sizes) VALUES ('1', '{1,-1}');
---
23514 new row for relation "item" violates check constraint "item_sizes_check"
detail: Failing row contains (1, null, null, 1, {1,-1}, null, 10).

INSERT INTO item (name, code) SELECT 'n' || g, '1' FROM generate_series(1, 40) g;
---
INSERT 0 40

INSERT INTO item (name, net, code, sizes) VALUES ('A', 10, '1.5', '{1}'), ('b', 20, '2', NULL) ON CONFLICT (slug(name)) DO UPDATE SET net = 1 RETURNING name, gross;
---
name | gross
A | 15.0
b | 30.0
INSERT 0 2

SELECT count(*), count(DISTINCT id), max(digits) FROM item;
---
count | count | max
42 | 42 | 24
SELECT 1

EXPLAIN (COSTS OFF) SELECT id FROM item WHERE slug(name) = 'a';
---
QUERY PLAN
Index Only Scan using by_slug on item
  Index Cond: (CASE WHEN (name IS NULL) THEN NULL ELSE lower(COALESCE(name, '?'::text)) END = 'a'::text)
EXPLAIN

CREATE INDEX by_digits ON item (digit_sum(id)) WHERE is_number(code);
---
CREATE INDEX

SELECT count(*) FROM item WHERE digit_sum(id) = 3 AND is_number(code);
---
count
4
SELECT 1

ANALYZE item;
---
ANALYZE

EXPLAIN (COSTS OFF) SELECT count(*) FROM item WHERE digit_sum(id) = 3 AND is_number(code);
---
QUERY PLAN
Aggregate
  ->  Index Scan using by_digits on item
        Index Cond: (digit_sum(id) = 3)
        Filter: ((digit_sum(id) = 3) AND is_number(code))
Routine digit_sum: can run in batches
Routine is_number: can run in batches
EXPLAIN

SELECT count(*) FROM item a JOIN item b USING (name) WHERE digit_sum(a.id) = digit_sum(12) AND is_number(a.code);
---
count
4
SELECT 1

ALTER TABLE item ADD CHECK (digit_sum(id) < 5);
---
23514 check constraint "item_id_check" of relation "item" is violated by some row

ALTER TABLE item ADD COLUMN seven int DEFAULT digit_sum(25);
---
ALTER TABLE

SELECT DISTINCT seven FROM item;
---
seven
7
SELECT 1

# Where nothing can wait, a function can only compute.
CREATE FUNCTION is_known(int) RETURNS bool LANGUAGE sql IMMUTABLE AS $$ SELECT EXISTS (SELECT FROM counter WHERE n = $1) $$;
---
CREATE FUNCTION

ALTER TABLE item ADD CHECK (is_known(id) IS NOT NULL);
---
0A000 function is_known(integer) is not supported in this expression, because it reads "counter"
hint: In constraints, generated columns and indexes, functions can only compute from their arguments.  A trigger can do more.

CREATE INDEX ON item (next_id());
---
42P17 functions in index expression must be marked IMMUTABLE

CREATE FUNCTION spin(int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN FOR i IN 1..20000 LOOP END LOOP; RETURN 1; END $$;
---
CREATE FUNCTION

CREATE INDEX ON item (spin(id));
---
54000 a function in a constraint, a generated column or an index may take at most 10000 steps
hint: Use a trigger.

# Functions of indexes keep their results.
CREATE OR REPLACE FUNCTION slug(text) RETURNS text LANGUAGE sql IMMUTABLE STRICT AS $$ SELECT lower(coalesce($1, '?')) $$;
---
CREATE FUNCTION

CREATE OR REPLACE FUNCTION slug(text) RETURNS text LANGUAGE sql IMMUTABLE STRICT AS $$ SELECT upper($1) $$;
---
2BP01 cannot change function slug(text) because index "by_slug" depends on its results
hint: Drop the index, change the function, and create the index again.

ALTER FUNCTION slug CALLED ON NULL INPUT;
---
2BP01 cannot change function slug(text) because index "by_slug" depends on its results
hint: Drop the index, change the function, and create the index again.

DROP FUNCTION slug;
---
2BP01 cannot drop function slug(text) because other objects depend on it
detail: index by_slug depends on function slug(text)
hint: Use DROP ... CASCADE to drop the dependent objects too.

ALTER FUNCTION slug RENAME TO folded;
---
ALTER FUNCTION

SELECT indexdef FROM pg_indexes WHERE indexname = 'by_slug';
---
indexdef
CREATE UNIQUE INDEX by_slug ON public.item USING btree (folded(name))
SELECT 1

SELECT name FROM item WHERE folded(name) = 'a';
---
name
A
SELECT 1

# Views follow their functions, whatever the search path is.
CREATE FUNCTION names(int) RETURNS SETOF text LANGUAGE sql STABLE AS $$ SELECT name FROM public.item WHERE id <= $1 $$;
---
CREATE FUNCTION

CREATE VIEW shown AS SELECT s.digit_sum, names, app.gross(2), abs(-2) FROM (SELECT digit_sum(12)) s, names(1), ROWS FROM (names(1)) r;
---
CREATE VIEW

CREATE FUNCTION abs(int) RETURNS int LANGUAGE sql RETURN -1;
---
CREATE FUNCTION

ALTER FUNCTION names RENAME TO labels;
---
ALTER FUNCTION

ALTER FUNCTION app.gross SET SCHEMA public;
---
ALTER FUNCTION

CREATE OR REPLACE FUNCTION labels(int) RETURNS SETOF text LANGUAGE sql STABLE AS $$ SELECT 'new' $$;
---
CREATE FUNCTION

SET search_path = app, public, pg_catalog;
---
SET

SELECT * FROM public.shown;
---
digit_sum | names | gross | abs
3 | new | 2.4 | 2
SELECT 1

SELECT pg_get_viewdef('public.shown');
---
pg_get_viewdef
 SELECT s.digit_sum,
    names.names,
    gross((2)::numeric) AS gross,
    abs('-2'::integer) AS abs
   FROM ( SELECT digit_sum(12) AS digit_sum) s,
    labels(1) names,
    ROWS FROM(labels(1)) r;
SELECT 1

RESET search_path;
---
RESET

DROP FUNCTION labels;
---
2BP01 cannot drop function labels(integer) because other objects depend on it
detail: view shown depends on function labels(integer)
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP FUNCTION labels CASCADE;
---
notice: 00000 drop cascades to view shown
DROP FUNCTION

DROP FUNCTION folded CASCADE;
---
notice: 00000 drop cascades to index by_slug
DROP FUNCTION

# Policies, and the right to execute.
CREATE ROLE calls_ann;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

CREATE TABLE note (id int PRIMARY KEY, tenant int);
---
CREATE TABLE

INSERT INTO note VALUES (1, 1), (2, 1), (3, 2), (12, 2);
---
INSERT 0 4

CREATE FUNCTION tenant() RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN current_setting('app.tenant'); END $$;
---
CREATE FUNCTION

CREATE FUNCTION is_open(int) RETURNS bool LANGUAGE sql STABLE SECURITY DEFINER AS $$ SELECT $1 > 10 FROM counter $$;
---
CREATE FUNCTION

ALTER TABLE note ENABLE ROW LEVEL SECURITY;
---
ALTER TABLE

CREATE POLICY own ON note USING (tenant = tenant() OR is_open(id));
---
CREATE POLICY

GRANT ALL ON note TO calls_ann;
---
GRANT

REVOKE EXECUTE ON FUNCTION gross FROM PUBLIC;
---
REVOKE

SET ROLE calls_ann;
---
SET

SET app.tenant = 1;
---
SET

SELECT * FROM note WHERE 1 / (id - 3) < 5 ORDER BY id;
---
id | tenant
1 | 1
2 | 1
12 | 2
SELECT 3

UPDATE note SET id = id + 3 WHERE 1 / (id - 3) < 5 RETURNING *;
---
id | tenant
4 | 1
5 | 1
15 | 2
UPDATE 3

INSERT INTO note VALUES (6, 2);
---
42501 new row violates row-level security policy for table "note"

DELETE FROM note WHERE id = 3;
---
DELETE 0

INSERT INTO note VALUES (3, 1) ON CONFLICT (id) DO UPDATE SET tenant = 1;
---
42501 new row violates row-level security policy (USING expression) for table "note"

SELECT id FROM note ORDER BY id FOR UPDATE;
---
id
4
5
15
SELECT 3

SELECT gross(1);
---
42501 permission denied for function gross

SELECT next_id();
---
42501 permission denied for table counter

RESET ROLE;
---
RESET

# A stable call with constant arguments pins a key.
EXPLAIN (COSTS OFF) SELECT * FROM note WHERE id = tenant() + 2;
---
QUERY PLAN
Index Scan using note_pkey on note
  Index Cond: (id = (tenant() + 2))
EXPLAIN

SELECT * FROM note WHERE id = tenant() + 2;
---
id | tenant
3 | 2
SELECT 1

UPDATE note SET tenant = 7 WHERE id = digit_sum(12) RETURNING *;
---
id | tenant
3 | 7
UPDATE 1

SELECT count(*) FROM note a JOIN note b ON b.tenant = tenant() WHERE a.id IN (digit_sum(4), digit_sum(5)) AND a.tenant = ANY (ARRAY[tenant()]);
---
count
4
SELECT 1
