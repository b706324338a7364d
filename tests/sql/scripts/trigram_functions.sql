# The functions and operators of pg_trgm.  PostgreSQL gives the same output.
CREATE EXTENSION pg_trgm;
---
CREATE EXTENSION

SELECT show_trgm('Cat, DOG_1 a'), show_trgm(''), show_trgm('*&'), show_trgm(NULL);
---
show_trgm | show_trgm | show_trgm | show_trgm
{"  1","  a","  c","  d"," 1 "," a "," ca"," do","at ",cat,dog,"og "} | {} | {} | NULL
SELECT 1

SELECT show_trgm('Ünï ß² мир');
---
show_trgm
{0x8c1b15,0x9ab6cb,0xc7e732,0xc96a06,0xd4fb88,0xeaced8,0x0d7f89,0x34e61d,0x7dac80,0x7f0eee}
SELECT 1

SELECT similarity('word', 'two words'), word_similarity('word', 'two words'), strict_word_similarity('word', 'two words'), similarity('', '');
---
similarity | word_similarity | strict_word_similarity | similarity
0.36363637 | 0.8 | 0.5714286 | 0
SELECT 1

SELECT a, b, a % b AS s, a <% b AS w, b %> a AS w, a <<% b AS t, b %>> a AS t, a<->b AS d, a <<-> b AS e, b <->> a AS e, a <<<-> b AS f, b <->>> a AS f FROM (VALUES ('word', 'two words'), ('Baykal', 'Lake Baikal, Baykalsk'), ('x', NULL), ('', 'a'), ('qwerty', 'QWERTY!')) AS v (a, b) ORDER BY 1;
---
a | b | s | w | w | t | t | d | e | e | f | f
 | a | f | f | f | f | f | 1 | 1 | 1 | 1 | 1
Baykal | Lake Baikal, Baykalsk | t | t | t | t | t | 0.6111111 | 0 | 0 | 0.39999998 | 0.39999998
qwerty | QWERTY! | t | t | t | t | t | 0 | 0 | 0 | 0 | 0
word | two words | t | t | t | t | t | 0.6363636 | 0.19999999 | 0.19999999 | 0.4285714 | 0.4285714
x | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL
SELECT 5

# `%` has the precedence of multiplication, the others that of `||`.
SELECT 'wo' || 'rd' <% 'two words', 7 % 4 > 2, 7 %4 < 2;
---
?column? | ?column? | ?column?
t | t | f
SELECT 1

SELECT show_limit(); SELECT set_limit(0.9); SHOW pg_trgm.similarity_threshold; SELECT 'word' % 'words', similarity_op('word', 'word');
---
show_limit
0.3
SELECT 1
set_limit
0.9
SELECT 1
pg_trgm.similarity_threshold
0.9
SHOW
?column? | similarity_op
f | t
SELECT 1

SELECT set_limit(2);
---
22023 2 is outside the valid range for parameter "pg_trgm.similarity_threshold" (0 .. 1)

# A view reads the thresholds of the session that reads it.
CREATE TABLE t (s text); INSERT INTO t VALUES ('words'), ('sword'); CREATE VIEW v AS SELECT s, s % 'word' AS near, 'word' <% s AS within FROM t; SELECT * FROM v ORDER BY s;
---
CREATE TABLE
INSERT 0 2
CREATE VIEW
s | near | within
sword | f | t
words | f | t
SELECT 2

RESET pg_trgm.similarity_threshold; SET pg_trgm.word_similarity_threshold = 1; SELECT * FROM v ORDER BY s;
---
RESET
SET
s | near | within
sword | t | f
words | t | f
SELECT 2

CREATE INDEX ON t ((s % 'word'));
---
42P17 functions in index expression must be marked IMMUTABLE

# pg_dump has an empty search_path, so the operators and the classes need their schema.
CREATE VIEW w AS SELECT s % 'a' AS a, s <-> 'b' AS b, s <% 'c' AS c, 7 % length(s) AS d FROM t; CREATE INDEX i ON t USING gin (s gin_trgm_ops); SET search_path = ''; SELECT pg_get_viewdef('public.w'), pg_get_indexdef('public.i'::regclass); RESET search_path;
---
CREATE VIEW
CREATE INDEX
SET
pg_get_viewdef | pg_get_indexdef
 SELECT (t.s OPERATOR(public.%) 'a'::text) AS a,
    (t.s OPERATOR(public.<->) 'b'::text) AS b,
    (t.s OPERATOR(public.<%) 'c'::text) AS c,
    (7 % length(t.s)) AS d
   FROM public.t; | CREATE INDEX i ON public.t USING gin (s public.gin_trgm_ops)
SELECT 1
RESET
