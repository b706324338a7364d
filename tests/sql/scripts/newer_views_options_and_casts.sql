# MERGE into a view sees only the view's rows, on both sides of its join.
CREATE TABLE t (a int PRIMARY KEY, b text);
---
CREATE TABLE

INSERT INTO t VALUES (1, 'x'), (2, 'y'), (3, 'hidden'), (4, 'hidden');
---
INSERT 0 4

CREATE VIEW v AS SELECT b AS label, a, a * 10 AS tens FROM t WHERE b <> 'hidden' WITH CHECK OPTION;
---
CREATE VIEW

WITH m AS (MERGE INTO v USING (VALUES (10), (30)) s (n) ON tens = n WHEN MATCHED THEN UPDATE SET label = label || tens WHEN NOT
  MATCHED THEN INSERT VALUES ('new', n) WHEN NOT MATCHED BY SOURCE THEN DELETE RETURNING merge_action(), old.tens AS was, v.*)
  SELECT * FROM m ORDER BY a;
---
merge_action | was | label | a | tens
UPDATE | 10 | x10 | 1 | 10
DELETE | 20 | y | 2 | 20
INSERT | NULL | new | 30 | 300
SELECT 3

SELECT * FROM t ORDER BY a;
---
a | b
1 | x10
3 | hidden
4 | hidden
30 | new
SELECT 4

MERGE INTO v USING (VALUES (1)) s (n) ON a = n WHEN MATCHED THEN UPDATE SET label = 'hidden';
---
44000 new row violates check option for view "v"

MERGE INTO v USING (VALUES (1)) s (n) ON a = n WHEN MATCHED THEN UPDATE SET tens = 1;
---
0A000 cannot merge into column "tens" of view "v"
detail: View columns that are not columns of their base relation are not updatable.

CREATE VIEW above AS SELECT a FROM v WHERE tens IN (SELECT a * 10 FROM t WHERE a < 5);
---
CREATE VIEW

MERGE INTO above USING t ON above.a = t.a WHEN MATCHED THEN DELETE RETURNING above.a;
---
a
1
MERGE 1

CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
---
CREATE FUNCTION

CREATE TRIGGER skip INSTEAD OF DELETE ON v FOR EACH ROW EXECUTE FUNCTION skip();
---
CREATE TRIGGER

# PostgreSQL differs: it calls the trigger.
MERGE INTO above USING t ON above.a = t.a WHEN MATCHED THEN DELETE;
---
0A000 cannot execute MERGE on relation "v"
detail: It has an INSTEAD OF trigger.

# PostgreSQL differs: it has other plans.
EXPLAIN (GENERIC_PLAN, MEMORY, COSTS OFF) SELECT * FROM t WHERE a BETWEEN $1 AND $2 AND b LIKE $3;
---
QUERY PLAN
Index Scan using t_pkey on t
  Index Cond: ((a >= $1) AND (a <= $2))
  Filter: (b ~~ $3)
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

EXPLAIN (GENERIC_PLAN, ANALYZE) SELECT 1;
---
22023 EXPLAIN options ANALYZE and GENERIC_PLAN cannot be used together

EXPLAIN (SERIALIZE) SELECT 1;
---
22023 EXPLAIN option SERIALIZE requires ANALYZE

EXPLAIN (ANALYZE, SERIALIZE json) SELECT 1;
---
22023 unrecognized value for EXPLAIN option "serialize": "json"

DO $$ BEGIN EXECUTE 'EXPLAIN (ANALYZE, SERIALIZE BINARY) SELECT 1'; END $$;
---
DO

VACUUM (ANALYZE, PROCESS_MAIN false, SKIP_DATABASE_STATS, BUFFER_USAGE_LIMIT '256kB') ONLY t;
---
VACUUM

# Formats.
SELECT to_timestamp('2020-01-01 10 EST', 'YYYY-MM-DD HH24 TZ') AS tz, to_timestamp('2020 -02:30', 'YYYY OF') AS of,
  to_timestamp('2020 -03', 'YYYY  TZ') AS sign;
---
tz | of | sign
2020-01-01 15:00:00+00 | 2020-01-01 02:30:00+00 | 2019-12-31 21:00:00+00
SELECT 1

SELECT to_timestamp('2020 EST', 'YYYY OF');
---
22007 invalid value "EST" for "OF"

SELECT to_number(' mcmxciv', 'RN'), pg_size_bytes('10 B'), '+infinity'::date;
---
to_number | pg_size_bytes | date
1994 | 10 | infinity
SELECT 1

SELECT to_number('IIX', 'RN');
---
22P02 invalid Roman numeral

# Casts between integers and bytes.
SELECT (-a)::int2::bytea, a::int8::bytea, (-a)::bytea::int, (-a)::bytea::int8, ''::bytea::int2 FROM t ORDER BY a;
---
bytea | a | int4 | int8 | int2
\xfffd | \x0000000000000003 | -3 | 4294967293 | 0
\xfffc | \x0000000000000004 | -4 | 4294967292 | 0
\xffe2 | \x000000000000001e | -30 | 4294967266 | 0
SELECT 3

SELECT '\x010203'::bytea::int2;
---
22003 smallint out of range

# The least and the greatest row.  NULL in a field sorts last.
CREATE TYPE pair AS (n numeric, s text);
---
CREATE TYPE

CREATE TABLE pairs (p pair);
---
CREATE TABLE

CREATE INDEX ON pairs (p);
---
CREATE INDEX

INSERT INTO pairs VALUES ('(9,a)'), ('(10,b)'), ('(10,)'), (NULL);
---
INSERT 0 4

SELECT min(p), max(p) FROM pairs;
---
min | max
(9,a) | (10,)
SELECT 1

SELECT b, min((a, b)), max(t) FROM t GROUP BY b ORDER BY b;
---
b | min | max
hidden | (3,hidden) | (4,hidden)
new | (30,new) | (30,new)
SELECT 2

SELECT regexp_replace('aBb', pattern => 'b', flags => 'gi', replacement => 'x'), regexp_substr('a1b2', '\d', start => 1, "N" => 2);
---
regexp_replace | regexp_substr
axx | 2
SELECT 1

SELECT * FROM regexp_split_to_table(pattern => ',', string => 'a,b');
---
regexp_split_to_table
a
b
SELECT 2

CREATE DOMAIN short AS varchar(3);
---
CREATE DOMAIN

CREATE DOMAIN shorter AS short;
---
CREATE DOMAIN

SELECT pg_basetype('shorter'), pg_basetype('short[]'), pg_basetype('int'), pg_basetype(1),
  pg_basetype('information_schema.yes_or_no');
---
pg_basetype | pg_basetype | pg_basetype | pg_basetype | pg_basetype
character varying | short[] | integer | NULL | character varying
SELECT 1

SELECT name, to_regtypemod(name) FROM unnest('{varchar(32), char, time(2)[], int, short, void, none_such}'::text[]) name;
---
name | to_regtypemod
varchar(32) | 36
char | 5
time(2)[] | 2
int | -1
short | -1
void | -1
none_such | NULL
SELECT 7

SELECT unicode_assigned('ä'), unicode_assigned(U&'\0378'), unicode_version() >= '14.0' AS is_known;
---
unicode_assigned | unicode_assigned | is_known
t | f | t
SELECT 1

CREATE FUNCTION copied() RETURNS text LANGUAGE plpgsql AS $$ DECLARE x t.a%TYPE[]; y t%ROWTYPE ARRAY[3]; z x%TYPE[]; own oid; BEGIN
  GET DIAGNOSTICS own = PG_ROUTINE_OID; RETURN concat_ws(' ', pg_typeof(x), pg_typeof(y), pg_typeof(z), own::regproc); END $$;
---
CREATE FUNCTION

SELECT copied();
---
copied
integer[] t[] integer[] copied
SELECT 1

# As 18, a view of one table names it only in sub-queries, and where a sort key would otherwise mean an output.
CREATE VIEW swapped AS SELECT a AS b, b AS c, (SELECT max(tens) FROM v WHERE v.a = t.a) FROM t WHERE b > '' ORDER BY t.b, a;
---
CREATE VIEW

# PostgreSQL differs: it lacks this setting.
SET postgres_version = 18;
---
SET

SELECT pg_get_viewdef('swapped', true);
---
pg_get_viewdef
 SELECT a AS b,
    b AS c,
    ( SELECT max(v.tens) AS max
           FROM v
          WHERE v.a = t.a) AS max
   FROM t
  WHERE b > ''::text
  ORDER BY t.b, a;
SELECT 1

CREATE VIEW keyword AS SELECT * FROM (SELECT 1 AS "user") s;
---
CREATE VIEW

SELECT pg_get_viewdef('keyword');
---
pg_get_viewdef
 SELECT "user"
   FROM ( SELECT 1 AS "user") s;
SELECT 1

# A constant key keeps its cast, or it would be a position.
CREATE VIEW constant_keys AS SELECT a, 7 AS seven FROM generate_series(1, 3) a GROUP BY a, 7::integer, ROLLUP (2::integer) ORDER BY 1::integer, a DESC;
---
CREATE VIEW

SELECT pg_get_viewdef('constant_keys');
---
pg_get_viewdef
 SELECT a,
    7 AS seven
   FROM generate_series(1, 3) a(a)
  GROUP BY a, 7::integer, ROLLUP(2::integer)
  ORDER BY 1::integer, a DESC;
SELECT 1

# Deep levels are indented less.
CREATE VIEW deep AS SELECT FROM (SELECT FROM (SELECT FROM (SELECT FROM (SELECT FROM (SELECT FROM (
  SELECT CASE WHEN true THEN (v)[1] ELSE 0 END AS n FROM (SELECT ARRAY[1] AS v) g
) f) e) d) c) b) a;
---
CREATE VIEW

SELECT pg_get_viewdef('deep');
---
pg_get_viewdef
 SELECT
   FROM ( SELECT
           FROM ( SELECT
                   FROM ( SELECT
                           FROM ( SELECT
                                   FROM ( SELECT
   FROM ( SELECT
    CASE
     WHEN true THEN g.v[1]
     ELSE 0
    END AS n
     FROM ( SELECT ARRAY[1] AS v) g) f) e) d) c) b) a;
SELECT 1
