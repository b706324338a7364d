# The precision or length of one operand does not round or cut the other.
CREATE TABLE m (id int PRIMARY KEY, at timestamp(0), zoned timestamptz(0), times timestamp(0)[], words varchar(3)[], code char(3));
---
CREATE TABLE

INSERT INTO m VALUES (1, '2024-03-02', '2024-03-02', '{2024-03-02}', '{abc}', 'ab');
---
INSERT 0 1

CREATE INDEX ON m (at);
---
CREATE INDEX

DELETE FROM m WHERE at <= '2024-03-01 23:59:59.999';
---
DELETE 0

DELETE FROM m WHERE at = ANY ('{2024-03-01 23:59:59.999}') OR times @> '{2024-03-01 23:59:59.999}' OR 'abcd' = ANY (words);
---
DELETE 0

DELETE FROM m WHERE zoned = '2024-03-01 23:59:59.999'::timestamp;
---
DELETE 0

SELECT array_append(words, 'abcd'), ARRAY[code, 'a'] AS codes FROM m;
---
array_append | codes
{abc,abcd} | {"ab ",a}
SELECT 1

WITH RECURSIVE r(x) AS (SELECT at::timestamp FROM m UNION ALL SELECT x + '0.4 s' FROM r WHERE x < '2024-03-02 00:00:00.5') SELECT x FROM r;
---
x
2024-03-02 00:00:00
2024-03-02 00:00:00.4
2024-03-02 00:00:00.8
SELECT 3

# BPCHAR keeps trailing blanks, but they do not count in comparisons and keys.
CREATE TABLE c (id int, word bpchar PRIMARY KEY, words bpchar[]);
---
CREATE TABLE

INSERT INTO c VALUES (1, 'ab ', '{"a ",b}'), (2, 'b', NULL);
---
INSERT 0 2

INSERT INTO c VALUES (3, 'ab');
---
23505 duplicate key value violates unique constraint "c_pkey"
detail: Key (word)=(ab) already exists.

SELECT concat(word, '|'), length(word), word || '|' AS joined, word LIKE 'ab' AS alike, words = '{a,"b "}' AS same FROM c WHERE word = 'ab   ';
---
concat | length | joined | alike | same
ab | | 2 | ab| | f | t
SELECT 1

SELECT c.id FROM c JOIN m ON word = code;
---
id
1
SELECT 1

SELECT count(DISTINCT x) FROM (SELECT code AS x FROM m UNION ALL SELECT 'ab'::char(5) UNION ALL SELECT word FROM c) q;
---
count
2
SELECT 1

CREATE TABLE child (word char(4) REFERENCES c);
---
CREATE TABLE

INSERT INTO child VALUES ('ab'), ('b');
---
INSERT 0 2

DELETE FROM c WHERE id = 1;
---
23503 update or delete on table "c" violates foreign key constraint "child_word_fkey" on table "child"
detail: Key (word)=(ab ) is still referenced from table "child".

CREATE VIEW cast_words AS SELECT 'b  '::bpchar AS word, coalesce(NULL::char(2), 'xyz') AS other;
---
CREATE VIEW

SELECT id, other FROM c JOIN cast_words USING (word);
---
id | other
2 | xyz
SELECT 1

SELECT pg_typeof(word)::text, pg_typeof(words)::text FROM c WHERE id = 1;
---
pg_typeof | pg_typeof
character | character[]
SELECT 1

SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'c'::regclass AND attnum > 1 ORDER BY attnum;
---
format_type
bpchar
bpchar[]
SELECT 2

SHOW CREATE TABLE c;
---
table_name | create_statement
c | CREATE TABLE c (
    id integer,
    word bpchar NOT NULL,
    words bpchar[],
    CONSTRAINT c_pkey PRIMARY KEY (word)
)
SHOW
