# What a table stores is resolved once: types by search_path, times in the session's zone.  Stable functions stay calls.

CREATE SCHEMA app; CREATE TYPE app.mood AS ENUM ('sad', 'calm', 'glad'); SET search_path = app, public; SET TIME ZONE 'Asia/Tokyo'; SET app.shop = 1;
---
CREATE SCHEMA
CREATE TYPE
SET
SET
SET

CREATE TABLE t (id int PRIMARY KEY, shop int DEFAULT current_setting('app.shop')::int, m mood DEFAULT 'calm' CHECK (m NOT IN ('sad')), ms mood[] DEFAULT '{calm,NULL}', at timestamptz DEFAULT '2020-01-01 09:00' CHECK (t.at >= '2020-01-01'), s text DEFAULT 'calm', unmatched bool GENERATED ALWAYS AS (s !~ 'x' IS NULL) STORED, is_glad bool GENERATED ALWAYS AS (m = 'glad'::mood) STORED);
---
CREATE TABLE

CREATE UNIQUE INDEX one_calm ON t (shop) WHERE m = 'calm'; CREATE INDEX keys ON t (lower(s), (m = 'glad'));
---
CREATE INDEX
CREATE INDEX

CREATE VIEW calm AS SELECT * FROM t WHERE m = 'calm' AND at > '2020-01-01 08:00' AND EXISTS (SELECT s FROM t) AND shop = current_setting('app.shop')::int;
---
CREATE VIEW

CREATE MATERIALIZED VIEW counted AS SELECT count(*), 't'::regclass::text AS source FROM t WHERE m = ANY ('{calm}') WITH NO DATA; CREATE VIEW above AS TABLE counted;
---
CREATE MATERIALIZED VIEW
CREATE VIEW

SELECT pg_get_constraintdef(oid), pg_get_constraintdef(oid, true) AS pretty FROM pg_constraint WHERE conrelid = 't'::regclass AND contype = 'c' ORDER BY conname;
---
pg_get_constraintdef | pretty
CHECK ((at >= '2020-01-01 00:00:00+09'::timestamp with time zone)) | CHECK (at >= '2020-01-01 00:00:00+09'::timestamp with time zone)
CHECK ((m <> 'sad'::mood)) | CHECK (m <> 'sad'::mood)
SELECT 2

SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 't'::regclass ORDER BY adnum;
---
pg_get_expr
(current_setting('app.shop'::text))::integer
'calm'::mood
'{calm,NULL}'::mood[]
'2020-01-01 09:00:00+09'::timestamp with time zone
'calm'::text
((s !~ 'x'::text) IS NULL)
(m = 'glad'::mood)
SELECT 7

SELECT pg_get_indexdef('one_calm'::regclass) UNION ALL SELECT pg_get_indexdef('keys'::regclass) ORDER BY 1;
---
pg_get_indexdef
CREATE INDEX keys ON app.t USING btree (lower(s), ((m = 'glad'::mood)))
CREATE UNIQUE INDEX one_calm ON app.t USING btree (shop) WHERE (m = 'calm'::mood)
SELECT 2

SELECT pg_get_viewdef('calm', true);
---
pg_get_viewdef
 SELECT t.id,
    t.shop,
    t.m,
    t.ms,
    t.at,
    t.s,
    t.unmatched,
    t.is_glad
   FROM t
  WHERE t.m = 'calm'::mood AND t.at > '2020-01-01 08:00:00+09'::timestamp with time zone AND (EXISTS ( SELECT t_1.s
           FROM t t_1)) AND t.shop = current_setting('app.shop'::text)::integer;
SELECT 1

RESET search_path; RESET TIME ZONE; SET app.shop = 2; INSERT INTO app.t (id) VALUES (1); SET app.shop = 3; INSERT INTO app.t (id) VALUES (2);
---
RESET
RESET
SET
INSERT 0 1
SET
INSERT 0 1

INSERT INTO app.t (id, at, m) VALUES (3, '2019-12-31 15:00', 'glad');
---
INSERT 0 1

INSERT INTO app.t (id, at, m) VALUES (4, '2019-12-31 14:59', 'glad');
---
23514 new row for relation "t" violates check constraint "t_at_check"
detail: Failing row contains (4, 3, glad, {calm,NULL}, 2019-12-31 14:59:00+00, calm, f, t).

# They follow renames, also when one label takes the name of another.  A text that looks like a label stays.

ALTER TYPE app.mood RENAME VALUE 'sad' TO 'bad'; ALTER TYPE app.mood RENAME VALUE 'calm' TO 'sad'; ALTER TYPE app.mood RENAME TO feeling; ALTER SCHEMA app RENAME TO shop; ALTER TYPE shop.feeling SET SCHEMA public; ALTER TABLE shop.t RENAME TO u; ALTER TABLE shop.u RENAME m TO "order";
---
ALTER TYPE
ALTER TYPE
ALTER TYPE
ALTER SCHEMA
ALTER TYPE
ALTER TABLE
ALTER TABLE

INSERT INTO shop.u (id) VALUES (5) ON CONFLICT (shop) WHERE "order" = 'sad' DO NOTHING;
---
INSERT 0 0

INSERT INTO shop.u (id, "order") VALUES (5, 'bad');
---
23514 new row for relation "u" violates check constraint "t_m_check"
detail: Failing row contains (5, 3, bad, {sad,NULL}, 2020-01-01 00:00:00+00, calm, f, f).

INSERT INTO shop.u (id, shop, s) VALUES (5, 9, NULL);
---
INSERT 0 1

SELECT * FROM shop.u ORDER BY id;
---
id | shop | order | ms | at | s | unmatched | is_glad
1 | 2 | sad | {sad,NULL} | 2020-01-01 00:00:00+00 | calm | f | f
2 | 3 | sad | {sad,NULL} | 2020-01-01 00:00:00+00 | calm | f | f
3 | 3 | glad | {sad,NULL} | 2019-12-31 15:00:00+00 | calm | f | t
5 | 9 | sad | {sad,NULL} | 2020-01-01 00:00:00+00 | NULL | t | f
SELECT 4

SELECT id, m FROM shop.calm;
---
id | m
2 | sad
SELECT 1

REFRESH MATERIALIZED VIEW shop.counted; SELECT * FROM shop.above;
---
REFRESH MATERIALIZED VIEW
count | source
3 | shop.u
SELECT 1

SHOW CREATE TABLE shop.u; SHOW CREATE TABLE shop.calm; SHOW CREATE TABLE shop.counted;
---
table_name | create_statement
u | CREATE TABLE shop.u (
    id integer NOT NULL,
    shop integer DEFAULT current_setting('app.shop'::text)::integer,
    "order" feeling DEFAULT 'sad'::public.feeling,
    ms feeling[] DEFAULT '{sad,NULL}'::public.feeling[],
    at timestamp with time zone DEFAULT '2020-01-01 00:00:00+00'::timestamp with time zone,
    s text DEFAULT 'calm'::text,
    unmatched boolean GENERATED ALWAYS AS ((s !~ 'x'::text) IS NULL) STORED,
    is_glad boolean GENERATED ALWAYS AS ("order" = 'glad'::public.feeling) STORED,
    CONSTRAINT t_pkey PRIMARY KEY (id),
    CONSTRAINT t_m_check CHECK ("order" NOT IN ('bad'::public.feeling)),
    CONSTRAINT t_at_check CHECK (at >= '2019-12-31 15:00:00+00'::timestamp with time zone)
);
CREATE UNIQUE INDEX one_calm ON shop.u (shop) WHERE "order" = 'sad'::public.feeling;
CREATE INDEX keys ON shop.u ((lower(s)), ("order" = 'glad'::public.feeling))
SHOW
table_name | create_statement
calm | CREATE VIEW shop.calm (id, shop, m, ms, at, s, unmatched, is_glad) AS SELECT u.id, u.shop, u."order" AS m, u.ms, u.at, u.s, u.unmatched, u.is_glad FROM shop.u WHERE u."order" = 'sad'::public.feeling AND u.at > '2019-12-31 23:00:00+00'::timestamp with time zone AND EXISTS (SELECT u.s FROM shop.u) AND u.shop = current_setting('app.shop'::text)::integer
SHOW
table_name | create_statement
counted | CREATE MATERIALIZED VIEW shop.counted (count, source) AS SELECT count(*), 'shop.u'::regclass::text AS source FROM shop.u WHERE u."order" = ANY ('{sad}'::public.feeling[])
SHOW

# They keep objects from being dropped.

CREATE TYPE lone AS ENUM ('a', 'b'); CREATE SEQUENCE numbers; CREATE TABLE k (s text DEFAULT 'a'::lone::text CHECK (s::lone <> 'b'), r text DEFAULT 'numbers'::regclass::text); CREATE VIEW v AS SELECT 'a'::lone < 'b' AS is_less; CREATE POLICY p ON k USING (s::lone IN ('a'));
---
CREATE TYPE
CREATE SEQUENCE
CREATE TABLE
CREATE VIEW
CREATE POLICY

DROP TYPE lone;
---
2BP01 cannot drop type lone because other objects depend on it
detail: default value for column s of table k depends on type lone
constraint k_s_check on table k depends on type lone
policy p on table k depends on type lone
view v depends on type lone
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP SEQUENCE numbers;
---
2BP01 cannot drop sequence numbers because other objects depend on it
detail: default value for column r of table k depends on sequence numbers
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP TYPE lone CASCADE; ALTER SEQUENCE numbers RENAME TO figures; INSERT INTO k (s) VALUES ('b'), (DEFAULT) RETURNING *;
---
notice: 00000 drop cascades to 4 other objects
DETAIL:  drop cascades to default value for column s of table k
drop cascades to constraint k_s_check on table k
drop cascades to policy p on table k
drop cascades to view v
DROP TYPE
ALTER SEQUENCE
s | r
b | figures
NULL | figures
INSERT 0 2

# Literals keep their types.

CREATE TABLE typed (u uuid CHECK (u <> 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'), s text DEFAULT 'sad', a int[] CHECK (a IN ('{}', '{1}')), d date DEFAULT 'today');
---
CREATE TABLE

ALTER TABLE typed ALTER u TYPE text;
---
42883 operator does not exist: text <> uuid
hint: cast one of the operands

ALTER TABLE typed ALTER s TYPE feeling USING s::feeling;
---
42804 default for column "s" cannot be cast automatically to type feeling

SELECT column_default = format('%L::date', current_date) AS is_frozen FROM information_schema.columns WHERE table_name = 'typed' AND column_name = 'd';
---
is_frozen
t
SELECT 1

# A whole row of a view or table has its present columns.

CREATE VIEW narrow AS SELECT id FROM shop.u WHERE id = 1; CREATE VIEW as_json AS SELECT to_json(narrow) FROM narrow; CREATE OR REPLACE VIEW narrow AS SELECT id, shop FROM shop.u WHERE id = 1; SELECT * FROM as_json;
---
CREATE VIEW
CREATE VIEW
CREATE VIEW
to_json
{"id":1,"shop":2}
SELECT 1

# Views read the catalogue, and show the same after a column of USING is renamed.

CREATE TABLE a (id int, x int); CREATE TABLE b (id int, y int); CREATE VIEW joined (key) AS SELECT * FROM a JOIN b USING (id), pg_catalog.pg_am WHERE amname = 'heap'; ALTER TABLE a RENAME id TO other; ALTER TABLE b ADD x int; INSERT INTO a VALUES (1, 2); INSERT INTO b VALUES (1, 3, 4); SELECT key, x, y, amname FROM joined;
---
CREATE TABLE
CREATE TABLE
CREATE VIEW
ALTER TABLE
ALTER TABLE
INSERT 0 1
INSERT 0 1
key | x | y | amname
1 | 2 | 3 | heap
SELECT 1

# The catalogue shows the casts that PostgreSQL adds.

CREATE TABLE c (v varchar(9) CHECK (v IN ('a', 'b') AND length(v) < 5), n numeric(8,2) CHECK (n BETWEEN 0 AND 2.5), f float8 CHECK (f * 2 > n)); SELECT pg_get_constraintdef(oid), pg_get_constraintdef(oid, true) AS pretty FROM pg_constraint WHERE conrelid = 'c'::regclass ORDER BY conname;
---
CREATE TABLE
pg_get_constraintdef | pretty
CHECK (((f * (2)::double precision) > (n)::double precision)) | CHECK ((f * 2::double precision) > n::double precision)
CHECK (((n >= (0)::numeric) AND (n <= 2.5))) | CHECK (n >= 0::numeric AND n <= 2.5)
CHECK ((((v)::text = ANY ((ARRAY['a'::character varying, 'b'::character varying])::text[])) AND (length((v)::text) < 5))) | CHECK ((v::text = ANY (ARRAY['a'::character varying, 'b'::character varying]::text[])) AND length(v::text) < 5)
SELECT 3

# A cast after a prefix operator needs no parentheses, and the roots take doubles.

CREATE TABLE signed (n numeric, t text, i int, CONSTRAINT a CHECK (-(n::int) = 1), CONSTRAINT b CHECK (~ t::int > @ n::int), CONSTRAINT c CHECK (|/ i < - '2'::bigint), CONSTRAINT d CHECK (@ -2 > (-i)::bigint), CONSTRAINT e CHECK (- n::int::bigint < - (i + 1)::bigint), CONSTRAINT f CHECK (- (-i) < -(2::bigint)), CONSTRAINT g CHECK (||/ n < |/ '4')); SELECT pg_get_constraintdef(oid), pg_get_constraintdef(oid, true) AS pretty FROM pg_constraint WHERE conrelid = 'signed'::regclass ORDER BY conname;
---
CREATE TABLE
pg_get_constraintdef | pretty
CHECK (((- (n)::integer) = 1)) | CHECK ((- n::integer) = 1)
CHECK (((~ (t)::integer) > (@ (n)::integer))) | CHECK ((~ t::integer) > (@ n::integer))
CHECK (((|/ (i)::double precision) < ((- '2'::bigint))::double precision)) | CHECK ((|/ i::double precision) < (- '2'::bigint)::double precision)
CHECK (((@ '-2'::integer) > ((- i))::bigint)) | CHECK ((@ '-2'::integer) > (- i)::bigint)
CHECK (((- ((n)::integer)::bigint) < (- ((i + 1))::bigint))) | CHECK ((- n::integer::bigint) < (- (i + 1)::bigint))
CHECK (((- (- i)) < (- (2)::bigint))) | CHECK ((- (- i)) < (- 2::bigint))
CHECK (((||/ (n)::double precision) < (|/ '4'::double precision))) | CHECK ((||/ n::double precision) < (|/ '4'::double precision))
SELECT 7

# The constructor of a range shows the casts of its bounds.

CREATE TABLE bounded (i int, d date, CONSTRAINT a CHECK (NOT isempty(int8range(i, NULL, '[]'))), CONSTRAINT b CHECK (NOT isempty(tsrange(d, '2030-01-01'))), CONSTRAINT c CHECK (NOT isempty(int4range(i, 9)))); SELECT pg_get_constraintdef(oid, true) FROM pg_constraint WHERE conrelid = 'bounded'::regclass ORDER BY conname;
---
CREATE TABLE
pg_get_constraintdef
CHECK (NOT isempty(int8range(i::bigint, NULL::bigint, '[]'::text)))
CHECK (NOT isempty(tsrange(d::timestamp without time zone, '2030-01-01 00:00:00'::timestamp without time zone)))
CHECK (NOT isempty(int4range(i, 9)))
SELECT 3

# Other functions that return ranges take no bounds.

CREATE TABLE merged (r int4range, CONSTRAINT a CHECK (NOT isempty(int4multirange(r))), CONSTRAINT b CHECK (NOT isempty(range_merge(r, r)))); SELECT pg_get_constraintdef(oid, true) FROM pg_constraint WHERE conrelid = 'merged'::regclass ORDER BY conname;
---
CREATE TABLE
pg_get_constraintdef
CHECK (NOT isempty(int4multirange(r)))
CHECK (NOT isempty(range_merge(r, r)))
SELECT 2
