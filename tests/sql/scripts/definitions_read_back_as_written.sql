# Clauses without an effect are kept, because tools compare them with their models.

CREATE TABLE times (a timestamp(6) DEFAULT now(), b time(6), c timestamptz(6)[], d interval(6) DEFAULT '1 day', e timestamp(7), f timestamp); INSERT INTO times (a, c) VALUES ('2020-01-01', '{2020-01-01}'); INSERT INTO times (a, f) SELECT a + d, a FROM times; ALTER TABLE times ALTER f TYPE timestamp(6); SELECT a, c, d, f::timestamptz(6) FROM times ORDER BY 1; SHOW CREATE TABLE times;
---
CREATE TABLE
INSERT 0 1
INSERT 0 1
ALTER TABLE
a | c | d | f
2020-01-01 00:00:00 | {"2020-01-01 00:00:00+00"} | 1 day | NULL
2020-01-02 00:00:00 | NULL | 1 day | 2020-01-01 00:00:00+00
SELECT 2
table_name | create_statement
times | CREATE TABLE times (
    a timestamp(6) without time zone DEFAULT now(),
    b time(6) without time zone,
    c timestamp(6) with time zone[],
    d interval(6) DEFAULT '1 day'::interval(6),
    e timestamp(6) without time zone,
    f timestamp(6) without time zone
)
SHOW

CREATE TABLE k (a int, b text, c int CHECK (c > 0) NO INHERIT, PRIMARY KEY (a) INCLUDE (b)); CREATE INDEX ON k USING brin (a, c int4_bloom_ops (false_positive_rate = 0.1)) WITH (pages_per_range = 3); CREATE INDEX ON k (b COLLATE "C" DESC); SHOW CREATE TABLE k;
---
CREATE TABLE
notice: 00000 an index with access method "brin" is stored as a B-tree
CREATE INDEX
CREATE INDEX
table_name | create_statement
k | CREATE TABLE k (
    a integer NOT NULL,
    b text,
    c integer,
    CONSTRAINT k_pkey PRIMARY KEY (a) INCLUDE (b),
    CONSTRAINT k_c_check CHECK (c > 0) NO INHERIT
);
CREATE INDEX k_a_c_idx ON k USING brin (a, c int4_bloom_ops (false_positive_rate='0.1')) WITH (pages_per_range='3');
CREATE INDEX k_b_idx ON k (b COLLATE "C" DESC)
SHOW

ALTER TABLE k DROP b; SHOW CREATE TABLE k;
---
ALTER TABLE
table_name | create_statement
k | CREATE TABLE k (
    a integer NOT NULL,
    c integer,
    CONSTRAINT k_c_check CHECK (c > 0) NO INHERIT
);
CREATE INDEX k_a_c_idx ON k USING brin (a, c int4_bloom_ops (false_positive_rate='0.1')) WITH (pages_per_range='3')
SHOW

CREATE DATABASE plain LOCALE 'C' TEMPLATE template0; SELECT datname, datcollate, datctype FROM pg_database ORDER BY 1;
---
notice: 00000 ILIKE, regular expressions and text search know all letters of Unicode, whatever LC_CTYPE is
CREATE DATABASE
datname | datcollate | datctype
defaultdb | C | C.UTF-8
plain | C | C
SELECT 2

SELECT extname FROM pg_extension;
---
extname
plpgsql
SELECT 1

CREATE FUNCTION pad(a char(3), b bit(2) DEFAULT '10') RETURNS char LANGUAGE plpgsql AS $$ BEGIN RETURN a || b::text; END $$;
SELECT pad('abcd'), pad('x '::char(2), B'101'), pad('y'::text), 'pad(text, varbit)'::regprocedure, pg_get_function_result('pad'::regproc);
SHOW CREATE FUNCTION pad;
---
CREATE FUNCTION
pad | pad | pad | regprocedure | pg_get_function_result
abcd10 | x101 | y10 | pad(character,bit) | character
SELECT 1
object_name | create_statement
pad | CREATE FUNCTION public.pad(a character, b bit DEFAULT '10'::"bit")
 RETURNS character
 LANGUAGE plpgsql
AS $function$ BEGIN RETURN a || b::text; END $function$
SHOW

CREATE FUNCTION same(a char) RETURNS char LANGUAGE sql AS 'SELECT a'; SELECT same('ab  ') = 'ab', same('abc'); DROP FUNCTION same(character);
---
CREATE FUNCTION
?column? | same
t | abc
SELECT 1
DROP FUNCTION

# The condition of a CHECK has its parentheses, unless it is pretty.
CREATE TABLE bounded (b int CHECK (b < 1000));
---
CREATE TABLE

SELECT pg_get_expr(conbin, conrelid), pg_get_expr(conbin, conrelid, true) FROM pg_constraint WHERE conrelid = 'bounded'::regclass;
---
pg_get_expr | pg_get_expr
(b < 1000) | b < 1000
SELECT 1
