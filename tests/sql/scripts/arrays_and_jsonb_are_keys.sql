# Arrays and JSONB can be keys.  Equal values collide, however they are spelled, and rows keep their spelling.
CREATE TABLE paths (p int[] PRIMARY KEY, doc jsonb UNIQUE, parent int[] REFERENCES paths ON DELETE CASCADE ON UPDATE CASCADE);
---
CREATE TABLE

INSERT INTO paths VALUES ('{}', '[]', NULL), ('{1}', '1.0', '{}'), ('{1,2}', '{"a": 1.50}', '{1}'), ('{1,NULL}', 'null', '{1}'),
    ('{-1,5}', '"a"', '{}'), ('{10}', '[1, 2]', '{}'), ('{1,2,0}', NULL, '{1,2}'), ('{2}', 'true', NULL);
---
INSERT 0 8

INSERT INTO paths VALUES ('{1,NULL}');
---
23505 duplicate key value violates unique constraint "paths_pkey"
detail: Key (p)=({1,NULL}) already exists.

INSERT INTO paths VALUES ('{3}', '{"a": 1.5}');
---
23505 duplicate key value violates unique constraint "paths_doc_key"
detail: Key (doc)=({"a": 1.5}) already exists.

INSERT INTO paths VALUES ('{3}', '3', '{4}');
---
23503 insert or update on table "paths" violates foreign key constraint "paths_parent_fkey"
detail: Key (parent)=({4}) is not present in table "paths".

INSERT INTO paths VALUES ('{3}', '1') ON CONFLICT (doc) DO UPDATE SET doc = '1.00' RETURNING *;
---
p | doc | parent
{1} | 1.00 | {}
INSERT 0 1

SELECT * FROM paths ORDER BY p;
---
p | doc | parent
{} | [] | NULL
{-1,5} | "a" | {}
{1} | 1.00 | {}
{1,2} | {"a": 1.50} | {1}
{1,2,0} | NULL | {1,2}
{1,NULL} | null | {1}
{2} | true | NULL
{10} | [1, 2] | {}
SELECT 8

SELECT doc FROM paths ORDER BY doc DESC;
---
doc
NULL
{"a": 1.50}
[1, 2]
true
1.00
"a"
null
[]
SELECT 8

SELECT p FROM paths WHERE p > '{1}' AND p <= '{2}' ORDER BY p DESC;
---
p
{2}
{1,NULL}
{1,2,0}
{1,2}
SELECT 4

SELECT p FROM paths WHERE doc IN ('1', '{"a": 1.500}') ORDER BY p;
---
p
{1}
{1,2}
SELECT 2

SELECT doc FROM paths WHERE doc >= '1' AND doc < '{}' ORDER BY doc;
---
doc
1.00
true
[1, 2]
SELECT 3

SELECT a.p, b.doc FROM paths a JOIN paths b ON b.p = a.parent ORDER BY 1;
---
p | doc
{-1,5} | []
{1} | []
{1,2} | 1.00
{1,2,0} | {"a": 1.50}
{1,NULL} | 1.00
{10} | []
SELECT 6

UPDATE paths SET p = '{7}' WHERE p = '{1}';
---
UPDATE 1

DELETE FROM paths WHERE doc = '1';
---
DELETE 1

SELECT p FROM paths ORDER BY p;
---
p
{}
{-1,5}
{2}
{10}
SELECT 4

# An index is built over rows that are there, in both directions.
CREATE TABLE tagged (id int PRIMARY KEY, tags text[], amounts numeric[], docs jsonb[], codes char(3)[]);
---
CREATE TABLE

INSERT INTO tagged SELECT g, ARRAY['t' || g % 7, ''], ARRAY[g % 5 * 1.0], ARRAY[to_jsonb(g)], '{a}' FROM generate_series(1, 300) g;
---
INSERT 0 300

CREATE INDEX ON tagged (tags DESC, amounts, codes);
---
CREATE INDEX

CREATE UNIQUE INDEX ON tagged (docs);
---
CREATE INDEX

CREATE UNIQUE INDEX ON tagged (amounts) WHERE id <= 6;
---
23505 could not create unique index "tagged_amounts_idx"
detail: Key (amounts)=({1.0}) is duplicated.

SELECT count(*) FROM tagged WHERE tags = '{t3,""}' AND amounts = '{2}' AND codes = '{a}';
---
count
9
SELECT 1

SELECT id FROM tagged WHERE docs = '{7.0}';
---
id
7
SELECT 1

INSERT INTO tagged (id, docs) VALUES (0, '{8.00}');
---
23505 duplicate key value violates unique constraint "tagged_docs_idx"
detail: Key (docs)=({8.00}) already exists.

# Groups and set operations compare keys, and show a value as it was spelled.
CREATE TABLE spelled (doc jsonb, n numeric);
---
CREATE TABLE

INSERT INTO spelled VALUES ('[1.0]', 1.50), ('[1.0]', 1.50), ('[1.0]', 1.50), ('2.50', 2.0), (NULL, NULL);
---
INSERT 0 5

SELECT doc, n, count(*), grouping(doc, n) FROM spelled GROUP BY ROLLUP (doc, n) ORDER BY 1, 2, 4;
---
doc | n | count | grouping
2.50 | 2.0 | 1 | 0
2.50 | NULL | 1 | 1
[1.0] | 1.50 | 3 | 0
[1.0] | NULL | 3 | 1
NULL | NULL | 1 | 0
NULL | NULL | 1 | 1
NULL | NULL | 5 | 3
SELECT 7

SELECT doc, (SELECT doc) FROM spelled GROUP BY doc ORDER BY 1;
---
doc | doc
2.50 | 2.50
[1.0] | [1.0]
NULL | NULL
SELECT 3

SELECT * FROM spelled INTERSECT VALUES ('[1]'::jsonb, 1.5), (NULL, NULL) ORDER BY 1;
---
doc | n
[1.0] | 1.50
NULL | NULL
SELECT 2

SELECT * FROM spelled INTERSECT ALL VALUES ('[1]'::jsonb, 1.5), ('[1.00]', 1.5) ORDER BY 1;
---
doc | n
[1.0] | 1.50
[1.0] | 1.50
SELECT 2

SELECT * FROM spelled EXCEPT SELECT '[1]', 1.5 ORDER BY 1;
---
doc | n
2.50 | 2.0
NULL | NULL
SELECT 2

SELECT * FROM spelled EXCEPT ALL SELECT '[1]', 1.5 ORDER BY 1;
---
doc | n
2.50 | 2.0
[1.0] | 1.50
[1.0] | 1.50
NULL | NULL
SELECT 4
