CREATE COLLATION german (provider = icu, locale = 'de'); CREATE TYPE words AS RANGE (subtype = text, collation = german);
---
CREATE COLLATION
CREATE TYPE

SELECT words('a', 'Z') @> 'ä'::text AS has, words('a', 'C') * words('b', 'Z') AS both, words_multirange(words('B', 'c'), words('a', 'b')) AS many;
---
has | both | many
t | [b,C) | {[a,b),[B,c)}
SELECT 1

SELECT words('Z', 'a');
---
22000 range lower bound must be less than or equal to range upper bound

CREATE TABLE t (w words PRIMARY KEY, EXCLUDE USING gist (w WITH &&)); INSERT INTO t VALUES ('[D,f)'), ('[a,C)'), ('[ö,P)');
---
CREATE TABLE
INSERT 0 3

INSERT INTO t VALUES ('[E,g)');
---
23P01 conflicting key value violates exclusion constraint "t_w_excl"
detail: Key (w)=([E,g)) conflicts with existing key (w)=([D,f)).

SELECT w, lower(w), w @> 'B'::text AS has, w << '[e,F)' AS before FROM t ORDER BY w;
---
w | lower | has | before
[a,C) | a | t | t
[D,f) | D | f | f
[ö,P) | ö | f | f
SELECT 3

SELECT w FROM t WHERE w > '[b,c)' AND w && '[E,Z)' ORDER BY w;
---
w
[D,f)
[ö,P)
SELECT 2

SELECT collname FROM pg_range JOIN pg_collation c ON c.oid = rngcollation;
---
collname
german
SELECT 1

SHOW CREATE DATABASE;
---
object_type | schema_name | object_name | create_statement
collation | public | german | CREATE COLLATION german (provider = icu, locale = 'de')
type | public | words | CREATE TYPE words AS RANGE (subtype = text, multirange_type_name = public.words_multirange, collation = public.german)
table | public | t | CREATE TABLE t (
    w words NOT NULL,
    CONSTRAINT t_pkey PRIMARY KEY (w),
    CONSTRAINT t_w_excl EXCLUDE USING gist (w WITH &&)
)
SHOW

DROP COLLATION german;
---
2BP01 cannot drop collation german because other objects depend on it
detail: type words depends on collation german
column w of table t depends on type words
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP TABLE t; DROP COLLATION german CASCADE;
---
DROP TABLE
notice: 00000 drop cascades to type words
DROP COLLATION
