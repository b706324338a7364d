CREATE DOMAIN positive AS int CHECK (VALUE > 0);
---
CREATE DOMAIN

CREATE DOMAIN even positive NOT NULL DEFAULT 2 CONSTRAINT is_even CHECK (VALUE % 2 = 0) CONSTRAINT below CHECK (VALUE < 100);
---
CREATE DOMAIN

CREATE DOMAIN code varchar(3) DEFAULT 'x' CHECK (VALUE ~ '^[a-z]' AND VALUE IN ('x', 'abc', 'ab'));
---
CREATE DOMAIN

CREATE DOMAIN price numeric CHECK (VALUE >= 0);
---
CREATE DOMAIN

CREATE DOMAIN past timestamptz CHECK (VALUE < now());
---
CREATE DOMAIN

CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy');
---
CREATE TYPE

CREATE DOMAIN good mood DEFAULT 'ok' CHECK (VALUE > 'sad');
---
CREATE DOMAIN

CREATE DOMAIN pair positive[] CHECK (cardinality(VALUE) = 2);
---
CREATE DOMAIN

CREATE TYPE span AS (low positive, high int);
---
CREATE TYPE

CREATE DOMAIN ordered span CHECK ((VALUE).low <= (VALUE).high);
---
CREATE DOMAIN

CREATE DOMAIN positive text;
---
42710 type "positive" already exists

CREATE DOMAIN bad void;
---
42804 "void" is not a valid base type for a domain

CREATE DOMAIN bad int UNIQUE;
---
42601 unique constraints not possible for domains

CREATE DOMAIN bad int NULL NOT NULL;
---
42601 conflicting NULL/NOT NULL constraints

CREATE DOMAIN bad int CHECK (VALUE);
---
42804 argument of CHECK must be type boolean, not type integer

CREATE DOMAIN bad int CHECK (other > 0);
---
42703 column "other" does not exist

CREATE DOMAIN bad int DEFAULT 'x';
---
22P02 invalid input syntax for type integer: "x"

# Casts check NOT NULL, then the constraints of the base, then the others by name.
SELECT 4::even, 'abcd'::code, 1.50::price, '2000-01-01'::past < now(), 'happy'::good, '{1,2}'::pair, (1, 2)::ordered, NULL::positive;
---
even | code | price | ?column? | good | pair | row | positive
4 | abc | 1.50 | t | happy | {1,2} | (1,2) | NULL
SELECT 1

SELECT NULL::even;
---
23502 domain even does not allow null values

SELECT (-1)::even;
---
23514 value for domain even violates check constraint "positive_check"

SELECT 101::even;
---
23514 value for domain even violates check constraint "below"

SELECT '2999-01-01'::past;
---
23514 value for domain past violates check constraint "past_check"

SELECT 'sad'::good;
---
23514 value for domain good violates check constraint "good_check"

SELECT ARRAY[1, 0]::pair;
---
23514 value for domain positive violates check constraint "positive_check"

SELECT '{1,0}'::positive[];
---
23514 value for domain positive violates check constraint "positive_check"

SELECT '(0,1)'::span;
---
23514 value for domain positive violates check constraint "positive_check"

SELECT (2, 1)::ordered;
---
23514 value for domain ordered violates check constraint "ordered_check"

SELECT true::good;
---
42846 cannot cast type boolean to good

SELECT pg_typeof(4::even), pg_typeof(4::even + 1), pg_typeof('{1}'::positive[]), pg_typeof(x), NULL::span FROM (SELECT 1::positive) AS s (x);
---
pg_typeof | pg_typeof | pg_typeof | pg_typeof | span
even | integer | positive[] | positive | NULL
SELECT 1

CREATE TABLE t (id even PRIMARY KEY, c code, p price, g good, two pair, s span, o ordered, many positive[], n int);
---
CREATE TABLE

INSERT INTO t DEFAULT VALUES;
---
INSERT 0 1

INSERT INTO t VALUES (4, 'ab', 1.50, 'happy', '{1,2}', (1, 0), (1, 2), '{3}', -1), (6, DEFAULT, 1.5, DEFAULT, NULL, NULL, NULL, NULL, 5);
---
INSERT 0 2

INSERT INTO t (id) VALUES (NULL);
---
23502 domain even does not allow null values

INSERT INTO t (id) VALUES (8), (9);
---
23514 value for domain even violates check constraint "is_even"

INSERT INTO t (id, c) VALUES (8, 'abcd');
---
22001 value too long for type character varying(3)

INSERT INTO t (id, s) VALUES (8, '(0,0)');
---
23514 value for domain positive violates check constraint "positive_check"

INSERT INTO t (id) VALUES (true);
---
42804 column "id" is of type even but expression is of type boolean
hint: You will need to rewrite or cast the expression.

INSERT INTO t (id, p) SELECT 8, -g FROM generate_series(1, 3000) AS g;
---
23514 value for domain price violates check constraint "price_check"

INSERT INTO t (id) VALUES (4) ON CONFLICT (id) DO UPDATE SET g = 'sad';
---
23514 value for domain good violates check constraint "good_check"

UPDATE t SET p = p - 2 WHERE id = 4;
---
23514 value for domain price violates check constraint "price_check"

UPDATE t SET many[1] = 0;
---
23514 value for domain positive violates check constraint "positive_check"

UPDATE t SET o.low = 3 WHERE id = 4;
---
23514 value for domain ordered violates check constraint "ordered_check"

MERGE INTO t USING (VALUES (3)) AS v (k) ON id = k WHEN NOT MATCHED THEN INSERT (id) VALUES (k);
---
23514 value for domain even violates check constraint "is_even"

SELECT * FROM t ORDER BY id;
---
id | c | p | g | two | s | o | many | n
2 | x | NULL | ok | NULL | NULL | NULL | NULL | NULL
4 | ab | 1.50 | happy | {1,2} | (1,0) | (1,2) | {3} | -1
6 | x | 1.5 | ok | NULL | NULL | NULL | NULL | 5
SELECT 3

SELECT p, count(*), sum(id), max(id)::even, min(c || '!') FROM t GROUP BY p ORDER BY 2;
---
p | count | sum | max | min
NULL | 1 | 2 | 2 | x!
1.50 | 2 | 10 | 6 | ab!
SELECT 2

SELECT id, n::positive, ARRAY[n]::positive[], (n * 1.0)::price, (now() - n * interval '1 day')::past IS NULL FROM t WHERE n > 0;
---
id | n | array | price | ?column?
6 | 5 | {5} | 5.0 | f
SELECT 1

SELECT n::positive FROM t;
---
23514 value for domain positive violates check constraint "positive_check"

SELECT ARRAY[n]::positive[] FROM t;
---
23514 value for domain positive violates check constraint "positive_check"

SELECT id FROM t WHERE id = 4::even UNION SELECT -1 ORDER BY 1;
---
id
-1
4
SELECT 2

# The value is computed once.
CREATE SEQUENCE numbers;
---
CREATE SEQUENCE

SELECT nextval('numbers')::positive, currval('numbers');
---
nextval | currval
1 | 1
SELECT 1

PREPARE doubled (positive) AS SELECT $1 * 2;
---
PREPARE

EXECUTE doubled (0);
---
23514 value for domain positive violates check constraint "positive_check"

# A column's own default comes first, even if it is NULL.
CREATE DOMAIN number bigint DEFAULT nextval('numbers');
---
CREATE DOMAIN

CREATE TABLE d (a number, b code DEFAULT NULL, c code DEFAULT 'ab', e code, twice positive GENERATED ALWAYS AS (a * 2) STORED);
---
CREATE TABLE

INSERT INTO d VALUES (DEFAULT), (7), (DEFAULT);
---
INSERT 0 3

INSERT INTO d (a) VALUES (0);
---
23514 value for domain positive violates check constraint "positive_check"

ALTER DOMAIN code SET DEFAULT 'abc';
---
ALTER DOMAIN

UPDATE d SET e = DEFAULT, a = DEFAULT WHERE a = 7;
---
UPDATE 1

SELECT * FROM d ORDER BY a;
---
a | b | c | e | twice
2 | NULL | ab | x | 4
3 | NULL | ab | x | 6
4 | NULL | ab | abc | 8
SELECT 3

DROP SEQUENCE numbers;
---
2BP01 cannot drop sequence numbers because other objects depend on it
detail: type number depends on sequence numbers
column a of table d depends on type number
column twice of table d depends on column a of table d
hint: Use DROP ... CASCADE to drop the dependent objects too.

# ALTER TABLE checks the old rows.
ALTER TABLE d ADD f even, ADD g number;
---
ALTER TABLE

CREATE DOMAIN given int NOT NULL;
---
CREATE DOMAIN

ALTER TABLE d ADD h given;
---
23502 domain given does not allow null values

ALTER TABLE d ALTER a TYPE even;
---
0A000 cannot alter type of a column used by a generated column
detail: Column "a" is used by generated column "twice".

ALTER TABLE t ALTER n TYPE positive;
---
23514 value for domain positive violates check constraint "positive_check"

ALTER TABLE t ALTER n TYPE positive USING abs(n);
---
ALTER TABLE

ALTER TABLE t ALTER p TYPE numeric;
---
ALTER TABLE

SELECT f, g > 4 FROM d;
---
f | ?column?
2 | t
2 | t
2 | t
SELECT 3

CREATE TABLE child (parent given REFERENCES t ON DELETE SET NULL);
---
CREATE TABLE

INSERT INTO child VALUES (6);
---
INSERT 0 1

DELETE FROM t WHERE id = 6;
---
23502 domain given does not allow null values

CREATE VIEW v AS SELECT id, (id - 2)::given AS less FROM t;
---
CREATE VIEW

CREATE TABLE copied AS SELECT id, c, id + 1 AS next FROM t;
---
SELECT 3

SELECT attrelid::regclass, attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid IN ('v'::regclass, 'copied'::regclass) AND attnum > 0 ORDER BY attrelid::regclass::text, attnum;
---
attrelid | attname | format_type
copied | id | even
copied | c | code
copied | next | integer
v | id | even
v | less | given
SELECT 5

# Routines check their arguments, variables and results, and constraints may call routines.
CREATE FUNCTION halved(n even) RETURNS positive LANGUAGE plpgsql AS $$ DECLARE half positive := n / 2; BEGIN half := half - 1; RETURN half - 1; END $$;
---
CREATE FUNCTION

CREATE FUNCTION lowered(n int) RETURNS positive LANGUAGE sql RETURN n - 1;
---
CREATE FUNCTION

SELECT halved(6), lowered(2);
---
halved | lowered
1 | 1
SELECT 1

SELECT halved(3);
---
23514 value for domain even violates check constraint "is_even"

SELECT halved(2);
---
23514 value for domain positive violates check constraint "positive_check"

SELECT halved(4);
---
23514 value for domain positive violates check constraint "positive_check"

SELECT lowered(1);
---
23514 value for domain positive violates check constraint "positive_check"

CREATE FUNCTION is_short(word text) RETURNS bool LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN RETURN length(word) < 4; END $$;
---
CREATE FUNCTION

CREATE DOMAIN word text CHECK (is_short(VALUE));
---
CREATE DOMAIN

CREATE TABLE words (w word, more word[]);
---
CREATE TABLE

INSERT INTO words VALUES ('one', '{two}');
---
INSERT 0 1

INSERT INTO words VALUES ('three', NULL);
---
23514 value for domain word violates check constraint "word_check"

INSERT INTO words VALUES (NULL, '{one,three}');
---
23514 value for domain word violates check constraint "word_check"

SELECT (w || 's')::word FROM words;
---
23514 value for domain word violates check constraint "word_check"

# These two are refused, unlike in PostgreSQL.
SELECT random()::text::word;
---
0A000 a volatile expression cannot be converted to word, whose constraint calls a function of a user
hint: Compute it in a sub-query in FROM, or in a variable.

SELECT ARRAY[w || 's']::word[] FROM words;
---
0A000 a cast to an array of word, whose constraint calls a function of a user, is not supported
hint: Cast to the array of its base type.  Columns check their items.

DROP FUNCTION is_short CASCADE;
---
notice: 00000 drop cascades to constraint word_check
DROP FUNCTION

SELECT 'three'::word;
---
word
three
SELECT 1

CREATE FUNCTION lowered(n positive) RETURNS int LANGUAGE sql RETURN -n;
---
CREATE FUNCTION

SELECT lowered(5), lowered(5::positive);
---
lowered | lowered
4 | -5
SELECT 1

SELECT * FROM jsonb_to_recordset('[{"n": 1}, {"n": 0}]') AS r (n positive);
---
23514 value for domain positive violates check constraint "positive_check"

SELECT 1::positive(3);
---
42601 type modifier is not allowed for type "positive"

CREATE TABLE positive ();
---
42710 type "positive" already exists

CREATE DOMAIN bad int DEFAULT 1) FROM t WHERE (true;
---
42601 syntax error at or near ")"

# A stored literal of a composite type may have a domain whose constraint calls a routine.  Each use checks it.
CREATE FUNCTION halves(n int) RETURNS bool LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN RETURN n % 2 = 0; END $$;
---
CREATE FUNCTION

CREATE DOMAIN doubled AS int CHECK (halves(VALUE));
---
CREATE DOMAIN

CREATE TYPE even_pair AS (n doubled, note text);
---
CREATE TYPE

CREATE TABLE even_pairs (id int, good even_pair DEFAULT '(02,a)', bad even_pair DEFAULT '(3,b)');
---
CREATE TABLE

INSERT INTO even_pairs (id, bad) VALUES (1, NULL) RETURNING good;
---
good
(2,a)
INSERT 0 1

INSERT INTO even_pairs (id) VALUES (2);
---
23514 value for domain doubled violates check constraint "doubled_check"

CREATE VIEW even_view AS SELECT '(4,c)'::even_pair AS pair;
---
CREATE VIEW

SELECT * FROM even_view;
---
pair
(4,c)
SELECT 1
