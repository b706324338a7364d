# pg_typeof() gives a text, as in released versions.
CREATE SCHEMA app; CREATE TYPE app.mood AS ENUM ('sad'); CREATE DOMAIN age AS int; CREATE TABLE t (id int PRIMARY KEY, m app.mood, a age, o oid); INSERT INTO t VALUES (1, 'sad', 2, pg_typeof(1.5));
---
CREATE SCHEMA
CREATE TYPE
CREATE DOMAIN
CREATE TABLE
INSERT 0 1

SELECT pg_typeof(pg_typeof(1)), pg_typeof(1) = 'integer', pg_typeof(1) IN ('text', 'other'), pg_typeof(1) || '!', pg_typeof(1)::text, length(pg_typeof(1)), pg_typeof(1) = pg_typeof(2);
---
pg_typeof | ?column? | ?column? | ?column? | pg_typeof | length | ?column?
text | t | f | integer! | integer | 7 | t
SELECT 1

# It is a regtype where a text does not fit.
SELECT pg_typeof(1) = 'int4'::regtype, 'int8'::regtype <> pg_typeof(1), pg_typeof(1)::oid, pg_typeof(1)::int, format_type(pg_typeof(1), NULL), pg_typeof(NULL)::oid, pg_typeof(ARRAY[1])::regtype, pg_typeof(ROW(1))::oid;
---
?column? | ?column? | pg_typeof | pg_typeof | format_type | pg_typeof | pg_typeof | pg_typeof
t | t | 23 | 23 | integer | 705 | integer[] | 2249
SELECT 1

SELECT typname FROM pg_type WHERE oid = pg_typeof(1) OR oid IN (pg_typeof(true), pg_typeof(now())) ORDER BY 1;
---
typname
bool
int4
timestamptz
SELECT 3

SELECT pg_typeof(m)::regtype, pg_typeof(a) = 'age'::regtype, pg_typeof(id) IN ('int2'::regtype, 'int4'::regtype), pg_typeof(id) = ANY ('{int4}'::regtype[]), pg_typeof(id) IN (SELECT oid FROM pg_type), o, CASE pg_typeof(id) WHEN 'int4'::regtype THEN 'yes' END FROM t;
---
pg_typeof | ?column? | ?column? | ?column? | ?column? | o | case
app.mood | t | t | t | t | 1700 | yes
SELECT 1

SELECT pg_typeof(sum(id))::oid FROM t WHERE false;
---
pg_typeof
20
SELECT 1

SELECT pg_typeof(id), pg_typeof(id)::oid FROM t GROUP BY pg_typeof(id);
---
pg_typeof | pg_typeof
integer | 23
SELECT 1

CREATE VIEW v AS SELECT pg_typeof(id) = 'int4'::regtype AS is_int, pg_typeof(id)::oid AS o FROM t; TABLE v;
---
CREATE VIEW
is_int | o
t | 23
SELECT 1

CREATE FUNCTION named(regtype) RETURNS text RETURN $1::text; SELECT named(pg_typeof(m)) FROM t;
---
CREATE FUNCTION
named
app.mood
SELECT 1

SET executor = engine; SELECT pg_typeof(id)::oid, pg_typeof(id) = 23 FROM t; RESET executor;
---
SET
pg_typeof | ?column?
23 | t
SELECT 1
RESET

# So is client_addr an inet.
SELECT pg_typeof(client_addr), host(client_addr), client_addr << '127.0.0.0/8', client_addr = '::1'::inet, client_addr LIKE '127%', pg_typeof(coalesce(client_addr, '::1'::inet)) FROM pg_stat_replication RIGHT JOIN t ON true;
---
pg_typeof | host | ?column? | ?column? | ?column? | pg_typeof
text | NULL | NULL | NULL | NULL | inet
SELECT 1

SELECT count(host(client_addr)) FROM (SELECT * FROM pg_stat_activity) a WHERE client_addr <<= '10.0.0.0/8';
---
count
0
SELECT 1

SELECT host(client_addr) FROM (SELECT '::1'::text AS client_addr) a;
---
42883 function host(text) does not exist
hint: there is host(inet)

# A choice of VARCHAR and TEXT is TEXT.  In PostgreSQL the first one decides, but views and indexes of released versions rely on this.
CREATE TABLE mixed AS SELECT 'a '::varchar AS v, 'b'::text AS x, 'a'::char(2) AS c;
CREATE FUNCTION are_equal(anyelement, anyelement) RETURNS bool LANGUAGE sql AS 'SELECT $1 = $2';
SELECT are_equal(coalesce(v, x), x), least(v, x) = c AS least, CASE WHEN x = '' THEN x ELSE v END = c AS chosen,
    (SELECT v UNION SELECT v::text) = c AS united FROM mixed;
---
SELECT 1
CREATE FUNCTION
are_equal | least | chosen | united
f | f | f | f
SELECT 1
