# The usual recipes of aggregates.  A strict transition function skips NULLs, and without INITCOND begins with the first value.
CREATE TABLE t (id int PRIMARY KEY, g int, n int, price numeric(6,2), word varchar(9), doc jsonb, tags int[]);
---
CREATE TABLE

INSERT INTO t VALUES (1, 1, 2, 1.50, 'b', '{"a": 1}', '{1}'), (2, 1, NULL, 2.25, 'a', '{"b": 2}', '{2,3}'), (3, 1, 5, 9.00, 'b', '{"a": 3}', NULL),
    (4, 2, 3, NULL, NULL, NULL, '{}'), (5, 2, 3, 4.00, 'c', '{"c": 4}', '{4}'), (6, 3, NULL, NULL, NULL, NULL, NULL);
---
INSERT 0 6

CREATE FUNCTION first_of(anyelement, anyelement) RETURNS anyelement LANGUAGE sql IMMUTABLE STRICT AS 'SELECT $1'; CREATE FUNCTION last_of(anyelement, anyelement) RETURNS anyelement LANGUAGE sql IMMUTABLE STRICT AS 'SELECT $2';
---
CREATE FUNCTION
CREATE FUNCTION

CREATE AGGREGATE first(anyelement) (SFUNC = first_of, STYPE = anyelement, PARALLEL = safe);
---
CREATE AGGREGATE

CREATE AGGREGATE last (sfunc = last_of, basetype = anyelement, stype = anyelement);
---
CREATE AGGREGATE

CREATE FUNCTION middle(numeric[]) RETURNS numeric LANGUAGE sql IMMUTABLE AS $$ SELECT avg(v) FROM (SELECT v FROM unnest($1) v WHERE v IS NOT NULL
    ORDER BY 1 LIMIT 2 - mod((SELECT count(v) FROM unnest($1) v), 2) OFFSET greatest(ceil((SELECT count(v) FROM unnest($1) v) / 2.0) - 1, 0)) s $$;
---
CREATE FUNCTION

CREATE AGGREGATE median(numeric) (SFUNC = array_append, STYPE = numeric[], FINALFUNC = middle, INITCOND = '{}');
---
CREATE AGGREGATE

CREATE AGGREGATE array_accum(anycompatible) (SFUNC = array_append, STYPE = anycompatiblearray, INITCOND = '{}');
---
CREATE AGGREGATE

CREATE AGGREGATE array_cat_agg(anycompatiblearray) (SFUNC = array_cat, STYPE = anycompatiblearray, COMBINEFUNC = array_cat);
---
CREATE AGGREGATE

CREATE AGGREGATE product(numeric) (SFUNC = numeric_mul, STYPE = numeric, INITCOND = 1);
---
CREATE AGGREGATE

CREATE AGGREGATE jsonb_merge(jsonb) (SFUNC = 'jsonb_concat', STYPE = jsonb, INITCOND = '{}');
---
CREATE AGGREGATE

CREATE AGGREGATE concat_all(text) (SFUNC = textcat, STYPE = text);
---
CREATE AGGREGATE

CREATE FUNCTION joined(state text, word text, glue text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN concat_ws(glue, state, word); END';
---
CREATE FUNCTION

CREATE AGGREGATE group_concat(word text, glue text) (SFUNC = joined, STYPE = text);
---
CREATE AGGREGATE

CREATE AGGREGATE tally(*) (SFUNC = int8inc, STYPE = bigint, INITCOND = '0');
---
CREATE AGGREGATE

CREATE AGGREGATE mean(float8) (SFUNC = float8_accum, STYPE = float8[], FINALFUNC = float8_avg, INITCOND = '{0,0,0}');
---
CREATE AGGREGATE

SELECT g, first(n ORDER BY id DESC), last(word ORDER BY id), round(median(price), 3), array_accum(n ORDER BY id), array_cat_agg(tags ORDER BY id), product(n),
    jsonb_merge(doc ORDER BY id), concat_all(word ORDER BY id), group_concat(word, '-' ORDER BY id), tally(*), mean(n) FROM t GROUP BY g ORDER BY g;
---
g | first | last | round | array_accum | array_cat_agg | product | jsonb_merge | concat_all | group_concat | tally | mean
1 | 5 | b | 2.250 | {2,NULL,5} | {1,2,3} | 10 | {"a": 3, "b": 2} | bab | b-a-b | 3 | 3.5
2 | 3 | c | 4.000 | {3,3} | {4} | 9 | {"c": 4} | c | -c | 2 | 3
3 | NULL | NULL | NULL | {NULL} | NULL | 1 | {} | NULL |  | 1 | NULL
SELECT 3

SELECT first(n), median(n), array_accum(n), product(n), concat_all(word), tally(*), pg_typeof(first(word)), pg_typeof(array_accum(n)) FROM t WHERE id < 0;
---
first | median | array_accum | product | concat_all | tally | pg_typeof | pg_typeof
NULL | NULL | {} | 1 | NULL | 0 | character varying | integer[]
SELECT 1

SELECT first(t ORDER BY id DESC), last(tags ORDER BY id), (first(t ORDER BY id)).word FROM t;
---
first | last | word
(6,3,,,,,) | {4} | b
SELECT 1

# They have all clauses of aggregates, and can stand beside those that only DuckDB has.
SELECT product(DISTINCT n), group_concat(DISTINCT word, ','), concat_all(DISTINCT word ORDER BY word DESC), public.product(n) FILTER (WHERE g = 2),
    round(stddev(n)::numeric, 2), percentile_disc(0.5) WITHIN GROUP (ORDER BY n) FROM t;
---
product | group_concat | concat_all | product | round | percentile_disc
30 | a,b,c | cba | 9 | 1.26 | 3
SELECT 1

SELECT g, n, grouping(g, n), tally(*), product(id) FROM t WHERE g < 3 GROUP BY ROLLUP (g, n) HAVING product(id) > 2 ORDER BY product(id) DESC, n LIMIT 4;
---
g | n | grouping | tally | product
NULL | NULL | 3 | 5 | 120
2 | 3 | 0 | 2 | 20
2 | NULL | 1 | 2 | 20
1 | NULL | 1 | 3 | 6
SELECT 4

SELECT id, (SELECT product(u.id) FROM t u WHERE u.g = t.g AND u.id <= t.id) FROM t ORDER BY id;
---
id | product
1 | 1
2 | 2
3 | 6
4 | 4
5 | 20
6 | 6
SELECT 6

SELECT g, (SELECT product(t.id) + u.id FROM t u WHERE u.id = 1), product(DISTINCT n) = product(n) FROM t GROUP BY g ORDER BY g;
---
g | ?column? | ?column?
1 | 7 | t
2 | 21 | f
3 | 7 | t
SELECT 3

SELECT id, last(n) OVER (ORDER BY id), product(id) OVER (PARTITION BY g), array_accum(id) OVER (ORDER BY id ROWS 1 PRECEDING), sum(id) OVER (ORDER BY id),
    tally(*) FILTER (WHERE n > 2) OVER (ORDER BY g), array_accum(id) OVER (ORDER BY id ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING EXCLUDE CURRENT ROW) FROM t ORDER BY id;
---
id | last | product | array_accum | sum | tally | array_accum
1 | 2 | 6 | {1} | 1 | 1 | {2}
2 | 2 | 6 | {1,2} | 3 | 1 | {1,3}
3 | 5 | 6 | {2,3} | 6 | 1 | {2,4}
4 | 3 | 20 | {3,4} | 10 | 3 | {3,5}
5 | 3 | 20 | {4,5} | 15 | 3 | {4,6}
6 | 3 | 6 | {5,6} | 21 | 3 | {5}
SELECT 6

SELECT id, product(id) FILTER (WHERE id <> 2) OVER (ORDER BY id RANGE 2 PRECEDING), group_concat(word, '') OVER (ORDER BY id DESC) FROM t ORDER BY id;
---
id | product | group_concat
1 | 1 | cbab
2 | 1 | cba
3 | 3 | cb
4 | 12 | c
5 | 60 | c
6 | 120 | 
SELECT 6

SELECT g, product(sum(id)) OVER (ORDER BY g), sum(product(id)) OVER (), product(tally(*)) OVER () FROM t GROUP BY g ORDER BY g;
---
g | product | sum | product
1 | 6 | 32 | 6
2 | 54 | 32 | 6
3 | 324 | 32 | 6
SELECT 3

SELECT n % 2, round(median(n), 1), last(n ORDER BY n), tally(*), length(concat_all('x')) FROM generate_series(1, 5000) n GROUP BY 1 ORDER BY 1;
---
?column? | round | last | tally | length
0 | 2501.0 | 5000 | 2500 | 2500
1 | 2500.0 | 4999 | 2500 | 2500
SELECT 2

# DuckDB may make the groups.
EXPLAIN (COSTS OFF) SELECT g, product(n ORDER BY id) FROM t GROUP BY g HAVING tally(*) > 1 ORDER BY 2;
---
QUERY PLAN
Sort
  Sort Key: product(array_agg((n)::numeric(10,0) ORDER BY id))
  ->  HashAggregate
        Group Key: g
        Executor: rows on the gateway, or the engine if they are many
        Filter: (tally(array_agg(true)) > 1)
        ->  Seq Scan on t
EXPLAIN

# A state may be a row, and a final function may learn the types of the arguments.
CREATE TYPE spread AS (least int, most int); CREATE FUNCTION widened(s spread, VARIADIC v int[]) RETURNS spread LANGUAGE sql AS 'SELECT least(s.least, min(x)), greatest(s.most, max(x)) FROM unnest(v) x';
---
CREATE TYPE
CREATE FUNCTION

CREATE FUNCTION width(s spread) RETURNS int LANGUAGE sql STRICT RETURN s.most - s.least;
---
CREATE FUNCTION

CREATE AGGREGATE span(VARIADIC int[]) (SFUNC = widened, STYPE = spread, FINALFUNC = width);
---
CREATE AGGREGATE

CREATE FUNCTION counted(int, anyelement) RETURNS int LANGUAGE sql AS 'SELECT $1 + 1'; CREATE FUNCTION filled(int, anyelement) RETURNS anyarray LANGUAGE sql AS 'SELECT array_fill($2, ARRAY[$1])';
---
CREATE FUNCTION
CREATE FUNCTION

CREATE AGGREGATE nulls_for(anyelement) (SFUNC = counted, STYPE = int, INITCOND = 0, FINALFUNC = filled, FINALFUNC_EXTRA, FINALFUNC_MODIFY = READ_WRITE, SSPACE = 8);
---
CREATE AGGREGATE

SELECT span(id, n, 20), span(id) FILTER (WHERE false), nulls_for(doc) FILTER (WHERE g = 2), pg_typeof(nulls_for(doc)) FROM t;
---
span | span | nulls_for | pg_typeof
19 | NULL | {NULL,NULL} | jsonb[]
SELECT 1

# An aggregate may have the name of a built-in one, for other types.
CREATE FUNCTION larger(jsonb, jsonb) RETURNS jsonb LANGUAGE sql STRICT RETURN greatest($1, $2); CREATE AGGREGATE sum(jsonb) (SFUNC = larger, STYPE = jsonb, SORTOP = OPERATOR(>));
---
CREATE FUNCTION
CREATE AGGREGATE

CREATE AGGREGATE total(int) (SFUNC = int4pl, STYPE = int, MSFUNC = int4pl, MINVFUNC = int4mi, MSTYPE = int, MINITCOND = 0, MSSPACE = 4, PARALLEL = restricted);
---
CREATE AGGREGATE

SELECT sum(doc), sum(n), sum(DISTINCT n), sum(DISTINCT doc), total(n), int4larger(1, NULL), int4pl(1, 2), booland_statefunc(false, NULL), texteq('a', 'a') FROM t;
---
sum | sum | sum | sum | total | int4larger | int4pl | booland_statefunc | texteq
{"c": 4} | 13 | 10 | {"c": 4} | 13 | NULL | 3 | NULL | t
SELECT 1

# Wrong calls.
SELECT id FROM t WHERE product(n) > 1;
---
42803 aggregate functions are not allowed in WHERE

SELECT product(sum(n)) FROM t;
---
42803 aggregate function calls cannot be nested

SELECT sum(product(n)) FROM t;
---
42803 aggregate functions are not allowed in the arguments of sum

SELECT id, product(n) FROM t;
---
42803 column "t.id" must appear in the GROUP BY clause or be used in an aggregate function

SELECT tally() FROM t;
---
42809 tally(*) must be used to call a parameterless aggregate function

SELECT product(generate_series(1, 2));
---
0A000 aggregate function calls cannot contain set-returning function calls

SELECT product(DISTINCT n ORDER BY id) FROM t;
---
42P10 in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list

SELECT product(DISTINCT n) OVER () FROM t;
---
0A000 DISTINCT is not implemented for window functions

SELECT nulls_for(n) OVER () FROM t;
---
0A000 aggregate function nulls_for(anyelement) does not support use as a window function

SELECT product(n) WITHIN GROUP (ORDER BY n) FROM t;
---
42809 product is not an ordered-set aggregate, so it cannot have WITHIN GROUP

SELECT * FROM product(1);
---
42803 aggregate functions are not allowed in functions in FROM

CALL product(1);
---
42809 product(integer) is not a procedure
hint: To call a function, use SELECT.

ALTER TABLE t ADD CHECK (product(n) > 0);
---
42803 aggregate functions are not allowed in CHECK

WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT total(n) FROM r) SELECT * FROM r;
---
42P19 aggregate functions are not allowed in a recursive query's recursive term

SELECT total(2147483647) FROM t;
---
22003 integer out of range

# Wrong definitions.
CREATE AGGREGATE wrong(int) (SFUNC = int4pl);
---
42P13 aggregate stype must be specified

CREATE AGGREGATE wrong(text) (SFUNC = int4pl, STYPE = int);
---
42883 function int4pl(integer, text) does not exist
hint: It must take exactly these types. A function in SQL can call any other.

CREATE AGGREGATE wrong(int) (SFUNC = int4lt, STYPE = int);
---
42804 return type of transition function int4lt is not integer

CREATE AGGREGATE wrong(int) (SFUNC = int4pl, STYPE = int, INITCOND = 'x');
---
22P02 invalid input syntax for type integer: "x"

CREATE AGGREGATE wrong(float8) (SFUNC = float8_accum, STYPE = float8[]);
---
42P13 must not omit initial value when transition function is strict and transition type is not compatible with input type

CREATE AGGREGATE wrong(int) (SFUNC = array_append, STYPE = anyarray);
---
42P13 cannot determine transition data type
detail: A result of type anyarray requires at least one input of type anyelement, anyarray, anynonarray, anyenum, anyrange, or anymultirange.

CREATE AGGREGATE wrong(int) (SFUNC = int4pl, STYPE = int, MSFUNC = int4pl);
---
42P13 aggregate msfunc must not be specified without mstype

CREATE AGGREGATE wrong(int) (SFUNC = int4pl, STYPE = int, FINALFUNC = int4pl, FINALFUNC_EXTRA);
---
42P13 final function with extra arguments must not be declared STRICT

CREATE AGGREGATE wrong(int) (SFUNC = int4pl, STYPE = int, SORTOP = ===);
---
42883 operator does not exist: integer === integer

CREATE AGGREGATE total(int) (SFUNC = int4pl, STYPE = int);
---
42723 function "total" already exists with same argument types

CREATE OR REPLACE AGGREGATE width(spread) (SFUNC = first_of, STYPE = spread);
---
42809 cannot change routine kind
detail: "width" is a function.

CREATE OR REPLACE FUNCTION total(int) RETURNS int RETURN 1;
---
42809 cannot change routine kind
detail: "total" is an aggregate function.

# PostgreSQL ignores the first, and takes the others from extensions in C.
CREATE AGGREGATE wrong(int) (SFUNC = int4pl, STYPE = int, FINALFUNCTION = int4abs);
---
42601 aggregate attribute "finalfunction" not recognized

CREATE AGGREGATE wrong(anynonarray) (SFUNC = array_agg_transfn, STYPE = internal);
---
0A000 type internal is not supported
hint: Keep the state in an array or a composite type.

CREATE AGGREGATE wrong(float8 ORDER BY int) (SFUNC = int4pl, STYPE = int);
---
0A000 ordered-set aggregates are not supported
hint: Call a plain aggregate with ORDER BY.

# Views and routines follow an aggregate that is renamed or replaced, and so do cached plans.
CREATE VIEW totals AS SELECT g, total(DISTINCT n) FILTER (WHERE id > 1) AS a, product(n ORDER BY id) AS b, tally(*) AS c FROM t GROUP BY g;
---
CREATE VIEW

CREATE FUNCTION all_of(int[]) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT product(x)::int FROM unnest($1) x'; CREATE INDEX ON t (all_of(tags));
---
CREATE FUNCTION
CREATE INDEX

SELECT *, all_of('{2,3}') FROM totals ORDER BY g;
---
g | a | b | c | all_of
1 | 5 | 10 | 3 | 6
2 | 3 | 9 | 2 | 6
3 | NULL | 1 | 1 | 6
SELECT 3

CREATE OR REPLACE AGGREGATE total(int) (SFUNC = int4larger, STYPE = int, INITCOND = 4);
---
CREATE AGGREGATE

CREATE SCHEMA app; ALTER AGGREGATE total(int) RENAME TO top; ALTER AGGREGATE top(int) SET SCHEMA app; COMMENT ON AGGREGATE tally(*) IS 'counts';
---
CREATE SCHEMA
ALTER AGGREGATE
ALTER AGGREGATE
COMMENT

SELECT *, all_of('{2,3}') FROM totals ORDER BY g;
---
g | a | b | c | all_of
1 | 5 | 10 | 3 | 6
2 | 4 | 9 | 2 | 6
3 | 4 | 1 | 1 | 6
SELECT 3

SELECT pg_get_viewdef('totals');
---
pg_get_viewdef
 SELECT t.g,
    app.top(DISTINCT t.n) FILTER (WHERE (t.id > 1)) AS a,
    product((t.n)::numeric ORDER BY t.id) AS b,
    tally(*) AS c
   FROM t
  GROUP BY t.g;
SELECT 1

CREATE VIEW single AS SELECT product(n) FROM t; DELETE FROM single;
---
55000 cannot delete from view "single"
detail: Views that return aggregate functions are not automatically updatable.
hint: To enable writing, provide an INSTEAD OF DELETE trigger.

SELECT aggfnoid::regprocedure, aggtransfn, aggfinalfn, aggcombinefn, aggfinalextra, aggfinalmodify, aggsortop::regoperator, aggtranstype::regtype, aggtransspace, agginitval, prokind,
    proparallel, prorettype::regtype, obj_description(p.oid, 'pg_proc') FROM pg_aggregate JOIN pg_proc p ON p.oid = aggfnoid WHERE p.oid >= 16384 ORDER BY p.oid;
---
aggfnoid | aggtransfn | aggfinalfn | aggcombinefn | aggfinalextra | aggfinalmodify | aggsortop | aggtranstype | aggtransspace | agginitval | prokind | proparallel | prorettype | obj_description
first(anyelement) | first_of | - | - | f | r | 0 | anyelement | 0 | NULL | a | s | anyelement | NULL
last(anyelement) | last_of | - | - | f | r | 0 | anyelement | 0 | NULL | a | u | anyelement | NULL
median(numeric) | array_append | middle | - | f | r | 0 | numeric[] | 0 | {} | a | u | numeric | NULL
array_accum(anycompatible) | array_append | - | - | f | r | 0 | anycompatiblearray | 0 | {} | a | u | anycompatiblearray | NULL
array_cat_agg(anycompatiblearray) | array_cat | - | array_cat | f | r | 0 | anycompatiblearray | 0 | NULL | a | u | anycompatiblearray | NULL
product(numeric) | numeric_mul | - | - | f | r | 0 | numeric | 0 | 1 | a | u | numeric | NULL
jsonb_merge(jsonb) | jsonb_concat | - | - | f | r | 0 | jsonb | 0 | {} | a | u | jsonb | NULL
concat_all(text) | textcat | - | - | f | r | 0 | text | 0 | NULL | a | u | text | NULL
group_concat(text,text) | joined | - | - | f | r | 0 | text | 0 | NULL | a | u | text | NULL
tally() | int8inc | - | - | f | r | 0 | bigint | 0 | 0 | a | u | bigint | counts
mean(double precision) | float8_accum | float8_avg | - | f | r | 0 | double precision[] | 0 | {0,0,0} | a | u | double precision | NULL
span(integer[]) | widened | public.width | - | f | r | 0 | spread | 0 | NULL | a | u | integer | NULL
nulls_for(anyelement) | counted | filled | - | t | w | 0 | integer | 8 | 0 | a | u | anyarray | NULL
sum(jsonb) | larger | - | - | f | r | >(jsonb,jsonb) | jsonb | 0 | NULL | a | u | jsonb | NULL
app.top(integer) | int4larger | - | - | f | r | 0 | integer | 0 | 4 | a | u | integer | NULL
SELECT 15

SELECT routine_type, external_language, routine_definition FROM information_schema.routines WHERE routine_name = 'tally';
---
routine_type | external_language | routine_definition
NULL | INTERNAL | aggregate_dummy
SELECT 1

SHOW CREATE AGGREGATE nulls_for(anyelement);
---
object_name | create_statement
nulls_for | CREATE AGGREGATE public.nulls_for(anyelement) (
    SFUNC = public.counted,
    STYPE = integer,
    SSPACE = 8,
    INITCOND = '0',
    FINALFUNC = public.filled,
    FINALFUNC_EXTRA,
    FINALFUNC_MODIFY = READ_WRITE
)
SHOW

SELECT pg_get_functiondef('tally'::regproc);
---
42809 "tally" is an aggregate function

ALTER FUNCTION tally() STABLE;
---
42809 "tally" is an aggregate function

DROP FUNCTION tally();
---
42809 "tally" is an aggregate function
hint: Use DROP AGGREGATE to drop aggregate functions.

DROP AGGREGATE width(spread);
---
42809 function width(spread) is not an aggregate

DROP AGGREGATE wrong(*);
---
42883 aggregate wrong(*) does not exist

DROP AGGREGATE IF EXISTS wrong(text);
---
notice: 00000 aggregate wrong(text) does not exist, skipping
DROP AGGREGATE

DROP AGGREGATE tally(*);
---
2BP01 cannot drop function tally() because other objects depend on it
detail: view totals depends on function tally()
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP FUNCTION width(spread);
---
2BP01 cannot drop function width(spread) because other objects depend on it
detail: function span(integer[]) depends on function width(spread)
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP TYPE spread CASCADE;
---
notice: 00000 drop cascades to 3 other objects
DETAIL:  drop cascades to function widened(spread,integer[])
drop cascades to function width(spread)
drop cascades to function span(integer[])
DROP TYPE

# The caller needs the right to execute the aggregate, and its owner the right to execute its functions.
CREATE ROLE ann LOGIN; GRANT SELECT ON t TO ann; REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA public FROM PUBLIC; GRANT EXECUTE ON FUNCTION first(anyelement) TO ann; SET ROLE ann;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
GRANT
REVOKE
GRANT
SET

SELECT first(n ORDER BY id) FROM t;
---
first
2
SELECT 1

SELECT last(n) FROM t;
---
42501 permission denied for aggregate last

DROP AGGREGATE first(anyelement);
---
42501 must be owner of aggregate first

RESET ROLE; ALTER AGGREGATE first(anyelement) OWNER TO ann;
---
RESET
ALTER AGGREGATE

SELECT first(n ORDER BY id) FROM t;
---
42501 permission denied for function first_of

# A volatile transition function may write, and does not see its own rows in the query.
CREATE FUNCTION logged(int, int) RETURNS int LANGUAGE sql AS 'INSERT INTO t (id) VALUES ($2 + 100) RETURNING $1 + 1'; CREATE AGGREGATE copied(int) (SFUNC = logged, STYPE = int, INITCOND = 0);
---
CREATE FUNCTION
CREATE AGGREGATE

SELECT copied(id), (SELECT count(*) FROM t u WHERE u.id > max(t.id)) FROM t;
---
copied | count
6 | 0
SELECT 1

SELECT count(*) FROM t;
---
count
12
SELECT 1

# A sort key gets the cast of its argument.  PostgreSQL would else refuse the dump.
CREATE AGGREGATE public.widest(bigint) (SFUNC = int8larger, STYPE = bigint); CREATE TABLE public.tags (n int, v varchar);
CREATE VIEW public.tag_list AS SELECT public.widest(DISTINCT n ORDER BY n), string_agg(DISTINCT v, ',' ORDER BY v DESC) AS a, string_agg(v, ',' ORDER BY v) AS b FROM public.tags;
SELECT pg_get_viewdef('public.tag_list');
---
CREATE AGGREGATE
CREATE TABLE
CREATE VIEW
pg_get_viewdef
 SELECT widest(DISTINCT (tags.n)::bigint ORDER BY ((tags.n)::bigint)) AS widest,
    string_agg(DISTINCT (tags.v)::text, ','::text ORDER BY (tags.v)::text DESC) AS a,
    string_agg((tags.v)::text, ','::text ORDER BY (tags.v)::text) AS b
   FROM tags;
SELECT 1
