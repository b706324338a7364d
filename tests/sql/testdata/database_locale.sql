# The default collation has the order of the database: a A ä b B z, and not A B a b z ä.
CREATE EXTENSION citext;
CREATE TYPE pair AS (n int, word text);
CREATE DOMAIN label AS varchar(9) CHECK (VALUE < 'Z');
---
CREATE EXTENSION
CREATE TYPE
CREATE DOMAIN

CREATE TABLE t (word text PRIMARY KEY, n int, v varchar(9), c char(3), ci citext, raw text COLLATE "C", nm name, doc jsonb, words text[],
    p pair, CHECK (word >= 'a'));
---
CREATE TABLE

INSERT INTO t SELECT w, n, w, w, w, w, w, to_jsonb(w), ARRAY[w], (1, w)::pair FROM unnest('{z,B,ä,a,b,A}'::text[]) WITH ORDINALITY u (w,
    n);
---
INSERT 0 6

SELECT word FROM t ORDER BY word;
---
word
a
A
ä
b
B
z
SELECT 6

SELECT string_agg(word, '' ORDER BY v) AS v, string_agg(word, '' ORDER BY c) AS c, string_agg(word, '' ORDER BY ci, n) AS ci,
    string_agg(word, '' ORDER BY raw) AS raw, string_agg(word, '' ORDER BY nm) AS nm, string_agg(word, '' ORDER BY doc) AS doc,
    string_agg(word, '' ORDER BY words) AS words, string_agg(word, '' ORDER BY p) AS p, string_agg(word, '' ORDER BY t) AS t,
    string_agg(word, '' ORDER BY ROW(1, word)) AS r FROM t;
---
v | c | ci | raw | nm | doc | words | p | t | r
aAäbBz | aAäbBz | aAäBbz | ABabzä | ABabzä | aAäbBz | aAäbBz | aAäbBz | aAäbBz | aAäbBz
SELECT 1

SELECT string_agg(word, '' ORDER BY word COLLATE "C") AS c, string_agg(word, '' ORDER BY raw COLLATE "default") AS d, string_agg(word, ''
    ORDER BY nm COLLATE "default") AS nd, string_agg(word, '' ORDER BY nm || 'x') AS nx, string_agg(word, '' ORDER BY nm::text) AS nt,
    string_agg(word, '' ORDER BY word || raw) AS mixed, string_agg(word, '' ORDER BY doc #>> '{}') AS part FROM t;
---
c | d | nd | nx | nt | mixed | part
ABabzä | aAäbBz | aAäbBz | ABabzä | ABabzä | ABabzä | aAäbBz
SELECT 1

SELECT 'a' < 'B' AS texts, 'a' < 'B' COLLATE "C" AS c, 'a'::name < 'B' AS names, 'a'::name < 'B'::text AS beside, ARRAY['a'] < ARRAY['B']
    AS arrays, ('a', 1) < ('B', 1) AS rows, '["a"]'::jsonb < '["B"]' AS documents, 'b' BETWEEN 'A' AND 'C' AS between, 'a' < ANY ('{B}')
    AS some, 'a' < ALL (SELECT 'B'::text) AS every, greatest('a', 'B'), least('a', 'B'), width_bucket('b'::text, '{A,C}'::text[]);
---
texts | c | names | beside | arrays | rows | documents | between | some | every | greatest | least | width_bucket
t | f | f | f | t | t | t | t | t | t | B | a | 1
SELECT 1

SELECT min(word), max(word), min(v) AS v, max(c) AS c, min(raw) AS raw, max(words) AS words, min(nm::text) AS nm, min(ci::text) AS ci,
    mode() WITHIN GROUP (ORDER BY word), percentile_disc(0.5) WITHIN GROUP (ORDER BY word), rank('b') WITHIN GROUP (ORDER BY word) FROM t;
---
min | max | v | c | raw | words | nm | ci | mode | percentile_disc | rank
a | z | a | z   | A | {z} | A | a | a | ä | 4
SELECT 1

SELECT array_agg(DISTINCT word), string_agg(DISTINCT v, '' ORDER BY v DESC), string_agg(DISTINCT v::text, '' ORDER BY v::text) AS cast,
    jsonb_agg(DISTINCT word), count(DISTINCT ci) FROM t;
---
array_agg | string_agg | cast | jsonb_agg | count
{a,A,ä,b,B,z} | zBbäAa | aAäbBz | ["a", "A", "ä", "b", "B", "z"] | 4
SELECT 1

SELECT word, rank() OVER (ORDER BY v), min(word) OVER (PARTITION BY n % 2) FROM t ORDER BY n;
---
word | rank | min
z | 6 | ä
B | 5 | a
ä | 3 | ä
a | 1 | a
b | 4 | ä
A | 2 | a
SELECT 6

SELECT DISTINCT v FROM t ORDER BY 1 DESC LIMIT 3;
---
v
z
B
b
SELECT 3

SELECT DISTINCT ON (ci) ci, word FROM t ORDER BY ci, word DESC;
---
ci | word
A | A
ä | ä
B | B
z | z
SELECT 4

SELECT v, count(*) FROM t GROUP BY v HAVING max(word) > 'A' ORDER BY v FETCH FIRST 2 ROWS WITH TIES;
---
v | count
ä | 1
b | 1
SELECT 2

SELECT word FROM t WHERE n < 3 UNION SELECT 'c' UNION SELECT v FROM t WHERE n = 4 ORDER BY 1;
---
word
a
B
c
z
SELECT 4

VALUES ('B'), ('a') ORDER BY column1;
---
column1
a
B
SELECT 2

SELECT unnest('{B,a}'::text[]) AS u ORDER BY u;
---
u
a
B
SELECT 2

WITH RECURSIVE r (w) AS ((SELECT word FROM t ORDER BY word LIMIT 1) UNION ALL SELECT (SELECT min(word) FROM t WHERE word > w) FROM r WHERE
    w IS NOT NULL) SELECT string_agg(w, '') FROM r;
---
string_agg
aAäbBz
SELECT 1

# Values that have been sorted equal those that have not.
SELECT count(*) FROM (SELECT word, ci, doc, p, words FROM t ORDER BY 1, 2, 3, 4, 5 LIMIT 9) s JOIN t ON s.word = t.word AND s.ci = t.ci
    AND s.doc = t.doc AND s.p = t.p AND s.words = t.words WHERE s.doc IN (SELECT doc FROM t) AND s.p IN (t.p, NULL) AND s.ci IN ('A',
    'Z');
---
count
3
SELECT 1

SELECT s.word, s.word < t.raw AS in_c FROM (SELECT min(word) AS word FROM t) s, t WHERE t.n = 2;
---
word | in_c
a | f
SELECT 1

SELECT upper('straße'), lower('ÄI'), initcap('éa b'), upper('é' COLLATE "C") AS c, upper(max(word)) FROM t;
---
upper | lower | initcap | c | upper
STRASSE | äi | Éa B | é | Z
SELECT 1

SELECT 'b'::label;
---
label
b
SELECT 1

SELECT 'zz'::label;
---
23514 value for domain label violates check constraint "label_check"

# Keys and indexes have that order, unless they are for patterns or have COLLATE "C".
CREATE INDEX plain ON t (v);
CREATE INDEX for_like ON t (word text_pattern_ops);
CREATE INDEX in_c ON t (v COLLATE "C");
CREATE UNIQUE INDEX computed ON t ((word || '!'));
CREATE INDEX partial ON t (n) WHERE word < 'B';
CREATE INDEX of_citext ON t (ci);
CREATE INDEX of_documents ON t (doc);
CREATE INDEX of_rows ON t (p);
CREATE INDEX items ON t USING gin (words);
---
CREATE INDEX
CREATE INDEX
CREATE INDEX
CREATE INDEX
CREATE INDEX
CREATE INDEX
CREATE INDEX
CREATE INDEX
CREATE INDEX

EXPLAIN SELECT n FROM t WHERE word > 'A' ORDER BY word LIMIT 2;
---
QUERY PLAN
Limit  (cost=8.00..10.00 rows=2)
  ->  Index Scan using t_pkey on t  (cost=8.00..341.33 rows=333)
        Index Cond: (word > 'A'::text)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

EXPLAIN SELECT min(v) FROM t;
---
QUERY PLAN
Aggregate  (cost=9.20..9.20 rows=1)
  ->  Append  (cost=8.00..9.00 rows=1)
        ->  Limit  (cost=8.00..9.00 rows=1)
              ->  Index Only Scan using plain on t  (cost=8.00..1003.00 rows=995)
                    Index Cond: ((v)::character varying(9) IS NOT NULL)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

EXPLAIN SELECT n FROM t WHERE word LIKE 'b%';
---
QUERY PLAN
Index Scan using for_like on t  (cost=8.00..1341.33 rows=333)
  Index Cond: (word ~~ 'b%'::text)
  Filter: (word ~~ 'b%'::text)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

EXPLAIN SELECT v FROM t WHERE v < 'b' COLLATE "C" ORDER BY v COLLATE "C";
---
QUERY PLAN
Index Only Scan using in_c on t  (cost=8.00..341.33 rows=333)
  Index Cond: (v < 'b'::text)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

EXPLAIN SELECT word FROM t ORDER BY word || '!' LIMIT 1;
---
QUERY PLAN
Limit  (cost=8.00..9.00 rows=1)
  ->  Index Only Scan using computed on t  (cost=8.00..1008.00 rows=1000)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

EXPLAIN SELECT n FROM t WHERE word < 'B' AND n = 4;
---
QUERY PLAN
Index Only Scan using partial on t  (cost=8.00..9.00 rows=1)
  Index Cond: (n = 4)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

EXPLAIN SELECT n FROM t WHERE ci = 'B';
---
QUERY PLAN
Index Scan using of_citext on t  (cost=8.00..28.00 rows=5)
  Index Cond: (ci = 'B'::citext)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

SELECT ARRAY(SELECT word FROM t WHERE word > 'A' ORDER BY word LIMIT 3) AS by_key, ARRAY(SELECT n FROM t WHERE word LIKE 'b%') AS
    patterned, ARRAY(SELECT v FROM t WHERE v < 'b' COLLATE "C" ORDER BY v COLLATE "C") AS in_c, ARRAY(SELECT word FROM t WHERE word < 'b'
    COLLATE "C" ORDER BY n) AS key_in_c, ARRAY(SELECT word FROM t WHERE word || '!' < 'b' COLLATE "C" ORDER BY n) AS computed,
    ARRAY(SELECT n FROM t WHERE word < 'B' AND n > 0 ORDER BY n) AS partial;
---
by_key | patterned | in_c | key_in_c | computed | partial
{ä,b,B} | {5} | {A,B,a} | {B,a,A} | {B,a,A} | {3,4,5,6}
SELECT 1

SELECT ARRAY(SELECT n FROM t WHERE ci = 'B' ORDER BY n) AS ci, ARRAY(SELECT word FROM t WHERE doc < '"b"' ORDER BY doc) AS doc,
    ARRAY(SELECT word FROM t WHERE p < (1, 'b')::pair ORDER BY p) AS p, ARRAY(SELECT n FROM t WHERE words @> '{B}') AS words, ARRAY(SELECT
    n FROM t WHERE word = ANY ('{B,a}') ORDER BY n) AS listed;
---
ci | doc | p | words | listed
{2,5} | {a,A,ä} | {a,A,ä} | {2} | {2,4}
SELECT 1

INSERT INTO t (word) VALUES ('b');
---
23505 duplicate key value violates unique constraint "t_pkey"
detail: Key (word)=(b) already exists.

INSERT INTO t (word, n) VALUES ('b', 0) ON CONFLICT (word) DO UPDATE SET n = t.n + 10 RETURNING n, word < 'B' AS before;
---
n | before
15 | t
INSERT 0 1

INSERT INTO t (word) VALUES ('1');
---
23514 new row for relation "t" violates check constraint "t_word_check"
detail: Failing row contains (1, null, null, null, null, null, null, null, null, null).

CREATE TABLE child (word varchar(9) REFERENCES t ON UPDATE CASCADE, early bool GENERATED ALWAYS AS (word < 'B') STORED);
INSERT INTO child VALUES ('a');
UPDATE t SET word = 'c' WHERE word = 'a';
SELECT * FROM child;
---
CREATE TABLE
INSERT 0 1
UPDATE 1
word | early
c | f
SELECT 1

ALTER TABLE t ALTER raw TYPE text, ALTER v TYPE varchar(20), ADD extra text UNIQUE;
SELECT string_agg(raw, '' ORDER BY raw) FROM t;
---
ALTER TABLE
string_agg
aAäbBz
SELECT 1

CREATE TABLE copied AS SELECT word, doc, p, min(v) AS v FROM t GROUP BY word ORDER BY 1, 2, 3;
CREATE VIEW shown AS SELECT word FROM t;
CREATE OR REPLACE VIEW shown AS SELECT word FROM t ORDER BY word;
SELECT string_agg(word, '') FROM shown;
---
SELECT 6
CREATE VIEW
CREATE VIEW
string_agg
AäbBcz
SELECT 1

CREATE FUNCTION before(x text, y t.word%TYPE) RETURNS bool LANGUAGE plpgsql AS $$ DECLARE own t.word%TYPE := x; r t; BEGIN r.word := y;
    RETURN own < r.word; END $$;
CREATE FUNCTION inlined(x text) RETURNS bool LANGUAGE sql IMMUTABLE AS $$ SELECT x < 'B' $$;
SELECT before('a', 'B'), inlined('a'), inlined('a' COLLATE "C") AS c;
---
notice: 00000 type reference t.word%TYPE converted to text
CREATE FUNCTION
CREATE FUNCTION
before | inlined | c
t | t | f
SELECT 1

# The catalogue shows the default collation, and keeps the order of "C".
SELECT DISTINCT attrelid::regclass::text AS relation, attcollation FROM pg_attribute WHERE attrelid IN ('copied'::regclass,
    'shown'::regclass, 'computed'::regclass) AND attcollation > 0 ORDER BY 1;
---
relation | attcollation
computed | 100
copied | 100
shown | 100
SELECT 3

SELECT indexrelid::regclass, indcollation, pg_get_indexdef(indexrelid) FROM pg_index WHERE indexrelid IN ('plain'::regclass,
    'in_c'::regclass, 'partial'::regclass) ORDER BY indexrelid::regclass::text;
---
indexrelid | indcollation | pg_get_indexdef
in_c | 950 | CREATE INDEX in_c ON public.t USING btree (v COLLATE "C")
partial | 0 | CREATE INDEX partial ON public.t USING btree (n) WHERE (word < 'B'::text)
plain | 100 | CREATE INDEX plain ON public.t USING btree (v)
SELECT 3

SELECT pg_collation_for(min(word)), pg_collation_for(min(nm::text)) AS of_name, (SELECT count(collation_name) FROM
    information_schema.columns WHERE table_name = 'copied') FROM t;
---
pg_collation_for | of_name | count
"default" | "C" | 0
SELECT 1

CREATE TABLE "Zoo" ("B" int, a int);
SELECT ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = '"Zoo"'::regclass AND attnum > 0 AND NOT attisdropped ORDER BY attname ||
    '') AS names, (SELECT min(column_name::text) FROM information_schema.columns WHERE table_name = 'Zoo');
---
CREATE TABLE
names | min
{B,a} | B
SELECT 1

SELECT datlocprovider, daticulocale FROM pg_database WHERE datname = current_database();
---
datlocprovider | daticulocale
i | de
SELECT 1
