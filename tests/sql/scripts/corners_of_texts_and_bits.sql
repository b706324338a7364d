# "char" is one byte, which an octal escape can name.

CREATE TABLE t (id INT PRIMARY KEY, s TEXT, b VARBIT);
---
CREATE TABLE

INSERT INTO t VALUES (1, '\102', B''), (2, 'éa', B'01'), (3, 'aab', NULL);
---
INSERT 0 3

SELECT '\102'::"char", s::"char", position(B'' IN B''), position(B'' IN b), position(B'1' IN b) FROM t ORDER BY id;
---
char | s | position | position | position
B | B | 0 | 0 | 0
B | \303 | 0 | 1 | 2
B | a | 0 | NULL | NULL
SELECT 3

# {1,1} and {1,1}? force a group to be greedy or not.

SELECT regexp_match('aab', '^(a*){1,1}?(.*)$'), regexp_match(s, '^(a*?){1,1}(.*)$') FROM t WHERE id > 2;
---
regexp_match | regexp_match
{"",aab} | {aa,b}
SELECT 1

SELECT regexp_match('a', 'a', 'g');
---
22023 regexp_match() does not support the "global" option

SELECT regexp_like('a', 'a', 'g');
---
22023 regexp_like() does not support the "global" option

SELECT regexp_split_to_array('a', 'a', 'g');
---
22023 regexp_split() does not support the "global" option

# As a plain function, position takes the text first.  CHAR keeps its blanks in JSON and in octet_length.

CREATE VIEW places AS SELECT id, pg_catalog.position(s, 'b') AS a, "position"(s, 'b') AS b, position('b' IN s) AS c FROM t;
---
CREATE VIEW

SELECT *, to_json('a'::char(3)), octet_length('a'::char(3)), pg_typeof(current_user) FROM places WHERE id = 3;
---
id | a | b | c | to_json | octet_length | pg_typeof
3 | 3 | 3 | 3 | "a  " | 3 | name
SELECT 1

# Casts between "char" and INT use the code of the character, as a signed byte.  An assignment takes the digit.
CREATE TABLE codes (i int, c "char" DEFAULT 3); INSERT INTO codes (i) VALUES (-128), (-1), (0), (65), (NULL);
---
CREATE TABLE
INSERT 0 5

SELECT i::"char" AS letter, i::"char"::int AS code, c::int, '3'::"char"::int, 65::"char" FROM codes ORDER BY i;
---
letter | code | c | int4 | char
\200 | -128 | 51 | 51 | A
\377 | -1 | 51 | 51 | A
 | 0 | 51 | 51 | A
A | 65 | 51 | 51 | A
NULL | NULL | 51 | 51 | A
SELECT 5

SELECT (i + 63)::"char" FROM codes;
---
22003 "char" out of range

SELECT relkind::int FROM pg_class WHERE relname = 'codes';
---
relkind
114
SELECT 1
