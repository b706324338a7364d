CREATE TABLE t (id int PRIMARY KEY, g int, s text, i interval);
INSERT INTO t VALUES (1, 1, 'a_b', '1 day'), (2, 1, 'axb', '3 days 2 hours'), (3, 2, 'a%', '1 mon'), (4, 2, NULL, NULL), (5, 3, 'z', '1 hour');
---
CREATE TABLE
INSERT 0 5

SELECT g FROM t ORDER BY g OFFSET 1 FETCH FIRST 2 ROWS WITH TIES;
---
g
1
2
2
SELECT 3

SELECT g FROM t ORDER BY g OFFSET 1 FETCH FIRST 0 ROWS WITH TIES;
---
g
SELECT 0

SELECT count(*) FROM t GROUP BY g ORDER BY count(*) DESC FETCH FIRST ROW WITH TIES;
---
count
2
2
SELECT 2

SELECT g FROM t FETCH FIRST ROW WITH TIES;
---
42601 WITH TIES cannot be specified without ORDER BY clause

SELECT id, ARRAY(SELECT u.id FROM t u ORDER BY u.id LIMIT t.g OFFSET t.id) FROM t ORDER BY id;
---
id | array
1 | {2}
2 | {3}
3 | {4,5}
4 | {5}
5 | {}
SELECT 5

SELECT t.id, count(*) FROM t, LATERAL (SELECT FROM t u LIMIT t.g) q GROUP BY 1 ORDER BY 1;
---
id | count
1 | 1
2 | 1
3 | 2
4 | 2
5 | 3
SELECT 5

PREPARE matching(text, text) AS SELECT id FROM t WHERE s LIKE $1 ESCAPE $2 ORDER BY id; EXECUTE matching('a!_%', '!');
---
PREPARE
id
1
SELECT 1

EXECUTE matching('a%', 'xx');
---
22025 invalid escape string
hint: Escape string must be empty or one character.

SELECT id FROM t WHERE s LIKE ANY (SELECT left(s, 1) || '_b' FROM t) ORDER BY id;
---
id
1
2
SELECT 2

SELECT field, date_part(field, i) FROM t, (VALUES ('DAYS'), ('hour')) v(field) WHERE id = 2 ORDER BY 1;
---
field | date_part
DAYS | 3
hour | 2
SELECT 2

PREPARE part(text) AS SELECT date_part($1, i) FROM t; EXECUTE part('dow');
---
0A000 unit "dow" not supported for type interval

SELECT round(stddev(id), 2), percentile_cont(ARRAY[0.3, NULL, 1]) WITHIN GROUP (ORDER BY i) FROM t;
---
round | percentile_cont
1.58 | {21:42:00,NULL,"1 mon"}
SELECT 1

# A user's function of that name comes first.
CREATE FUNCTION round(float8, int) RETURNS text LANGUAGE sql AS $$SELECT 'own'$$; SELECT round(stddev(id), 2) FROM t;
---
CREATE FUNCTION
round
own
SELECT 1

SELECT row_to_json(r) FROM t, LATERAL (SELECT t.*) r WHERE t.id = 1;
---
row_to_json
{"id":1,"g":1,"s":"a_b","i":"1 day"}
SELECT 1

VALUES (1), (2) ORDER BY -column1;
---
column1
2
1
SELECT 2

SELECT id FROM t WHERE id IN (SELECT id FROM t ORDER BY id LIMIT 3 FOR UPDATE SKIP LOCKED) AND id > 1 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED;
---
id
2
SELECT 1

SELECT id FROM t WHERE EXISTS (SELECT FROM t u WHERE u.id = t.g FOR UPDATE) FOR UPDATE SKIP LOCKED;
---
0A000 SKIP LOCKED is not supported in a query whose conditions or order have locks or effects for each row
hint: Put these into a query of WITH.

SELECT id, s ~ '\yb', s ~ '^(?!ax)', s SIMILAR TO '_[[:punct:]]%', regexp_replace(s, '(?<=a).', '-') FROM t WHERE s IS NOT NULL ORDER BY id;
---
id | ?column? | ?column? | ?column? | regexp_replace
1 | f | t | t | a-b
2 | f | f | f | a-b
3 | f | t | t | a-
5 | f | t | f | z
SELECT 4

BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; COMMIT AND CHAIN; SELECT 1 / 0;
---
22012 division by zero

ROLLBACK AND CHAIN; SELECT current_setting('transaction_isolation'), current_setting('transaction_read_only'); COMMIT;
---
ROLLBACK
current_setting | current_setting
repeatable read | on
SELECT 1
COMMIT

SELECT date_part(NULL, date '2020-01-01') IS NULL AS is_null;
---
is_null
t
SELECT 1
