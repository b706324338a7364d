# A call finds a user's function by PostgreSQL's rules: types, defaults, names and VARIADIC.
CREATE FUNCTION kind(int) RETURNS text LANGUAGE sql AS $$ SELECT 'int' $$;
---
CREATE FUNCTION

CREATE FUNCTION kind(numeric) RETURNS text LANGUAGE sql AS $$ SELECT 'numeric' $$;
---
CREATE FUNCTION

CREATE FUNCTION kind(float8) RETURNS text LANGUAGE sql AS $$ SELECT 'float' $$;
---
CREATE FUNCTION

CREATE FUNCTION kind(date) RETURNS text LANGUAGE sql AS $$ SELECT 'date' $$;
---
CREATE FUNCTION

SELECT kind(1), kind(1::int2), kind(1::int8), kind(1.5), kind(1::real), kind(current_date);
---
kind | kind | kind | kind | kind | kind
int | float | float | numeric | float | date
SELECT 1

SELECT kind('1');
---
42725 function kind(unknown) is not unique
hint: Could not choose a best candidate function. You might need to add explicit type casts.

SELECT kind(true);
---
42883 function kind(boolean) does not exist
hint: No function matches the given name and argument types. You might need to add explicit type casts.

CREATE FUNCTION kind(text) RETURNS text LANGUAGE sql AS $$ SELECT 'text' $$;
---
CREATE FUNCTION

SELECT kind('1'), kind(NULL), kind('a'::varchar(3)), public.kind(2);
---
kind | kind | kind | kind
text | text | text | int
SELECT 1

SELECT nowhere.kind(1);
---
3F000 schema "nowhere" does not exist

SELECT pg_catalog.kind(1);
---
42883 function kind(integer) does not exist
hint: did you mean "sind"?

CREATE FUNCTION span(a int, b bigint = 2, c text DEFAULT 'x') RETURNS text LANGUAGE sql AS $$ SELECT 1; SELECT a || '/' || span.b || '/' || $3 $$;
---
CREATE FUNCTION

SELECT span(1), span(1, 5), span(1, c => 'y'), span(C := 'z', a => 7), span(b => 3, "a" => 4);
---
span | span | span | span | span
1/2/x | 1/5/x | 1/2/y | 7/2/z | 4/3/x
SELECT 1

SELECT span(b => 1);
---
42883 function span(b => integer) does not exist
hint: No function matches the given name and argument types. You might need to add explicit type casts.

SELECT span(1, a => 1);
---
42883 function span(integer, a => integer) does not exist
hint: No function matches the given name and argument types. You might need to add explicit type casts.

SELECT span(a => 1, 2);
---
42601 positional argument cannot follow named argument

SELECT span(a => 1, a => 2);
---
42601 argument name "a" used more than once

SELECT span(DISTINCT 1);
---
42809 DISTINCT specified, but span is not an aggregate function

SELECT span(DISTINCT true ORDER BY true);
---
42883 function span(boolean) does not exist
hint: No function matches the given name and argument types. You might need to add explicit type casts.

SELECT public.absent(1 ORDER BY 1);
---
42883 function public.absent(integer) does not exist
hint: No function matches the given name and argument types. You might need to add explicit type casts.

SELECT span(1) OVER ();
---
42809 OVER specified, but the function is neither a window function nor an aggregate

CREATE FUNCTION span(a int) RETURNS text LANGUAGE sql AS $$ SELECT 'short' $$;
---
CREATE FUNCTION

SELECT span(1);
---
42725 function span(integer) is not unique
hint: Could not choose a best candidate function. You might need to add explicit type casts.

CREATE FUNCTION total(unit text, VARIADIC amounts numeric[]) RETURNS text LANGUAGE sql AS $$ SELECT sum(x) || unit FROM unnest(amounts) x $$;
---
CREATE FUNCTION

SELECT total('m', 1, 2.5, '3'), total('g', VARIADIC ARRAY[1, 2]), total(unit => 's', VARIADIC amounts => '{4}');
---
total | total | total
6.5m | 3g | 4s
SELECT 1

SELECT total('m');
---
42883 function total(unknown) does not exist
hint: No function matches the given name and argument types. You might need to add explicit type casts.

SELECT total('m', ARRAY[1]);
---
42883 function total(unknown, integer[]) does not exist
hint: No function matches the given name and argument types. You might need to add explicit type casts.

# Built-in functions take part in the same choice, and pg_catalog comes first unless the path names it.
CREATE FUNCTION round(float8, int) RETURNS text LANGUAGE sql AS $$ SELECT 'mine' $$;
---
CREATE FUNCTION

CREATE FUNCTION lower(text) RETURNS text LANGUAGE sql AS $$ SELECT 'mine' $$;
---
CREATE FUNCTION

CREATE FUNCTION max(int, int) RETURNS int LANGUAGE sql AS $$ SELECT greatest($1, $2) $$;
---
CREATE FUNCTION

CREATE FUNCTION generate_series(date, date) RETURNS SETOF date LANGUAGE sql AS $$ SELECT $1 + i FROM generate_series(0, $2 - $1) i $$;
---
CREATE FUNCTION

CREATE FUNCTION now() RETURNS int LANGUAGE sql AS $$ SELECT 1 $$;
---
CREATE FUNCTION

SELECT round(1.25::float8, 1), round(round(1.25, 1)), lower('A'), public.lower('A'), max(1, 2), max(3), now() = current_timestamp AS is_now;
---
round | round | lower | lower | max | max | is_now
mine | 1 | a | mine | 2 | 3 | t
SELECT 1

SELECT * FROM generate_series('2024-02-28'::date, '2024-03-01');
---
generate_series
2024-02-28
2024-02-29
2024-03-01
SELECT 3

SET search_path = public, pg_catalog;
---
SET

SELECT lower('A'), pg_catalog.lower('A'), now();
---
lower | lower | now
mine | a | 1
SELECT 1

RESET search_path;
---
RESET

SELECT make_interval(days => 2), make_interval(1, secs := 1.5), make_date(day => 3, month => 2, year => 2024);
---
make_interval | make_interval | make_date
2 days | 1 year 00:00:01.5 | 2024-02-03
SELECT 1

SELECT jsonb_set('{"a": 1}', '{b}', '2', create_if_missing => false), jsonb_path_exists('{"a": 1}', 'strict $.b', silent => true);
---
jsonb_set | jsonb_path_exists
{"a": 1} | NULL
SELECT 1

SELECT * FROM jsonb_each(from_json => '{"a": 1}');
---
key | value
a | 1
SELECT 1

SELECT make_interval(ages => 1);
---
42883 function make_interval(ages => integer) does not exist
hint: No function matches the given name and argument types. You might need to add explicit type casts.

# Names that are special to the parser.
CREATE FUNCTION if(bool, int, int) RETURNS int LANGUAGE sql AS $$ SELECT CASE WHEN $1 THEN $2 ELSE $3 END $$;
---
CREATE FUNCTION

CREATE FUNCTION date_add(int) RETURNS int LANGUAGE sql RETURN $1 + 1;
---
CREATE FUNCTION

CREATE FUNCTION key(int) RETURNS int LANGUAGE sql RETURN $1 + 1;
---
CREATE FUNCTION

CREATE FUNCTION map(int) RETURNS int LANGUAGE sql RETURN $1 + 1;
---
CREATE FUNCTION

CREATE FUNCTION date(int) RETURNS int LANGUAGE sql RETURN $1 + 1;
---
CREATE FUNCTION

CREATE FUNCTION "Odd Name"(int) RETURNS int LANGUAGE sql RETURN $1 + 1;
---
CREATE FUNCTION

SELECT if(true, 1, 2), date_add(1), key(1), map(1), date(1), "Odd Name"(1), date('2024-01-01'::timestamp);
---
if | date_add | key | map | date | Odd Name | date
1 | 2 | 2 | 2 | 2 | 2 | 2024-01-01
SELECT 1

# Polymorphic types.
CREATE FUNCTION pair_of(anyelement, anyelement) RETURNS anyarray LANGUAGE sql AS $$ SELECT ARRAY[$1, $2] $$;
---
CREATE FUNCTION

CREATE FUNCTION larger(anycompatible, anycompatible) RETURNS anycompatible LANGUAGE sql AS $$ SELECT 0; SELECT greatest($1, $2) $$;
---
CREATE FUNCTION

CREATE FUNCTION head(VARIADIC anyarray, OUT item anyelement, OUT count int) LANGUAGE sql AS $$ SELECT $1[1], cardinality($1) $$;
---
CREATE FUNCTION

SELECT pair_of(1, 2), pair_of('a'::text, 'b'), larger(1, 2.5), pg_typeof(larger(1, 2::int8)), larger('a', 'b'), head(3, 4);
---
pair_of | pair_of | larger | pg_typeof | larger | head
{1,2} | {a,b} | 2.5 | bigint | b | (3,2)
SELECT 1

SELECT pair_of(1, 2.5);
---
42883 function pair_of(integer, numeric) does not exist
hint: No function matches the given name and argument types. You might need to add explicit type casts.

SELECT pair_of('a', 'b');
---
42804 could not determine polymorphic type because input has type unknown

SELECT * FROM head(true, false);
---
item | count
t | 2
SELECT 1

# Sets and rows.
CREATE TABLE item (id int PRIMARY KEY, name text, price numeric(6,2));
---
CREATE TABLE

INSERT INTO item VALUES (1, 'a', 1.5), (2, 'b', 2.5), (3, 'c', NULL);
---
INSERT 0 3

CREATE FUNCTION items(up_to int) RETURNS SETOF item LANGUAGE sql AS $$ SELECT * FROM item WHERE id <= up_to ORDER BY id $$;
---
CREATE FUNCTION

CREATE FUNCTION named(int) RETURNS TABLE (name text, twice bigint) LANGUAGE sql AS $$ SELECT name, 2 * id FROM items($1) $$;
---
CREATE FUNCTION

CREATE FUNCTION ids(int, OUT id int) RETURNS SETOF int LANGUAGE sql AS $$ SELECT id FROM items($1) $$;
---
CREATE FUNCTION

CREATE FUNCTION one(int) RETURNS item LANGUAGE sql AS $$ SELECT item FROM item WHERE id = $1 $$;
---
CREATE FUNCTION

CREATE FUNCTION loose(int) RETURNS SETOF record LANGUAGE sql AS $$ SELECT id, name FROM items($1) $$;
---
CREATE FUNCTION

CREATE FUNCTION label(i item) RETURNS text LANGUAGE sql AS $$ SELECT i.name || ($1).id || $1.id $$;
---
CREATE FUNCTION

SELECT *, i, pg_typeof(i) FROM items(2) i;
---
id | name | price | i | pg_typeof
1 | a | 1.50 | (1,a,1.50) | item
2 | b | 2.50 | (2,b,2.50) | item
SELECT 2

SELECT * FROM named(2) WITH ORDINALITY AS n(a);
---
a | twice | ordinality
a | 2 | 1
b | 4 | 2
SELECT 2

SELECT * FROM ids(2) x;
---
id
1
2
SELECT 2

SELECT * FROM one(7), one(1) o, kind(1);
---
id | name | price | id | name | price | kind
NULL | NULL | NULL | 1 | a | 1.50 | int
SELECT 1

SELECT items(2), ids(1), (named(2)).*, (one(2)).name, loose(1);
---
items | ids | name | twice | name | loose
(1,a,1.50) | 1 | a | 2 | b | (1,a)
(2,b,2.50) | NULL | b | 4 | b | NULL
SELECT 2

SELECT label(item), item.label FROM item ORDER BY id;
---
label | label
a11 | a11
b22 | b22
c33 | c33
SELECT 3

SELECT * FROM loose(2) AS l(a bigint, b text);
---
a | b
1 | a
2 | b
SELECT 2

SELECT * FROM loose(2);
---
42601 a column definition list is required for functions returning "record"

SELECT * FROM loose(2) AS l(a date, b text);
---
42P13 return type mismatch in function declared to return record
detail: Final statement returns integer instead of date at column 1.

SELECT * FROM named(2) AS l(a text, b int);
---
42601 a column definition list is redundant for a function with OUT parameters

SELECT * FROM ids(2) AS l(a int);
---
42601 a column definition list is only allowed for functions returning "record"

SELECT * FROM ROWS FROM (loose(1) AS (a int, b text), ids(3), abs(-1), unnest('{x,y}'::text[]), kind(1)) WITH ORDINALITY;
---
a | b | id | abs | unnest | kind | ordinality
1 | a | 1 | 1 | x | int | 1
NULL | NULL | 2 | NULL | y | NULL | 2
NULL | NULL | 3 | NULL | NULL | NULL | 3
SELECT 3

SELECT item.id, x.* FROM item LEFT JOIN LATERAL public.named(item.id - 1) x ON true ORDER BY 1, 2;
---
id | name | twice
1 | NULL | NULL
2 | a | 2
3 | a | 2
3 | b | 4
SELECT 4

SELECT item.id, x.* FROM item, LATERAL ROWS FROM (ids(item.id - 1), ids(1)) x(a, b) ORDER BY 1, 2;
---
id | a | b
1 | NULL | 1
2 | 1 | 1
3 | 1 | 1
3 | 2 | NULL
SELECT 4

SELECT 1 WHERE ids(1) = 1;
---
0A000 set-returning functions are not allowed in WHERE
hint: Move the set-returning function into FROM.

INSERT INTO item (id) VALUES (ids(2) + 10) RETURNING id;
---
id
11
12
INSERT 0 2

# Every clause.
CREATE FUNCTION half(int) RETURNS int LANGUAGE sql STABLE AS $$ SELECT 0; SELECT $1 / 2 $$;
---
CREATE FUNCTION

SELECT half(id), sum(half(id)), count(*) FILTER (WHERE half(id) > 0) FROM item GROUP BY half(id) HAVING half(id) < 6 ORDER BY half(id) DESC LIMIT half(6);
---
half | sum | count
5 | 5 | 1
1 | 2 | 2
0 | 0 | 0
SELECT 3

SELECT a.id, b.id FROM item a JOIN item b ON half(a.id) = b.id FULL JOIN item c ON half(c.id) = a.id WHERE a.id > 0 ORDER BY 1;
---
id | id
2 | 1
3 | 1
SELECT 2

EXPLAIN (COSTS OFF) SELECT 1 FROM item a JOIN item b ON half(a.id) = b.price;
---
QUERY PLAN
Hash Join
  Hash Cond: (half(a.id) = b.price)
  ->  Seq Scan on item a
        Executor: rows on the gateway, or the engine if they are many
  ->  Hash
        ->  Seq Scan on item b
              Executor: rows on the gateway, or the engine if they are many
Routine half: one call at a time, because statement 1 of half() is no plain write, and not the last query
EXPLAIN

SELECT DISTINCT half(id), rank() OVER (ORDER BY half(id)), stddev(half(id)) OVER () > 0 AS varies FROM item ORDER BY 1;
---
half | rank | varies
0 | 1 | t
1 | 2 | t
5 | 4 | t
6 | 5 | t
SELECT 4

INSERT INTO item VALUES (half(2), 'z') ON CONFLICT (id) DO UPDATE SET price = half(excluded.id + 9) WHERE half(item.id) = 0 RETURNING half(id), price;
---
half | price
0 | 5.00
INSERT 0 1

MERGE INTO item USING ids(3) s ON item.id = half(s.id) WHEN MATCHED AND half(s.id) > 5 THEN DELETE WHEN NOT MATCHED THEN INSERT VALUES (half(40));
---
MERGE 1

SELECT id FROM item WHERE half(id) = 1 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED;
---
id
2
SELECT 1

UPDATE item SET price = half(id) WHERE id = half(6) RETURNING *;
---
id | name | price
3 | c | 1.00
UPDATE 1

DELETE FROM item WHERE half(id) > 4 RETURNING id;
---
id
11
12
20
DELETE 3

WITH RECURSIVE r(n) AS (SELECT 9 UNION ALL SELECT half(n) FROM r WHERE n > 0) SELECT * FROM r;
---
n
9
4
2
1
0
SELECT 5
