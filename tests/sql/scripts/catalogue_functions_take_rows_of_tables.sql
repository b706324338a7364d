# Functions that read the catalogue, and names of objects, work for the rows of any table.

CREATE TABLE kinds (id INT PRIMARY KEY, kind INT);
---
CREATE TABLE

INSERT INTO kinds VALUES (1, 23), (2, 25) RETURNING 'kinds'::regclass;
---
regclass
kinds
kinds
INSERT 0 2

SELECT 'kinds'::regclass, kind::regtype FROM kinds WHERE id = 1;
---
regclass | kind
kinds | integer
SELECT 1

SELECT '"public" . "kinds"'::regclass::text AS name FROM kinds;
---
name
kinds
kinds
SELECT 2

SELECT id, format_type(kind, NULL) FROM kinds ORDER BY id;
---
id | format_type
1 | integer
2 | text
SELECT 2

SELECT id FROM kinds WHERE format_type(kind, NULL) = 'text';
---
id
2
SELECT 1

SELECT kind::regtype::text AS type, count(*) FROM kinds GROUP BY 1 ORDER BY 1;
---
type | count
integer | 1
text | 1
SELECT 2

SELECT pg_typeof(pg_get_userbyid(10))::text AS role, pg_typeof(getdatabaseencoding())::text AS encoding;
---
role | encoding
name | name
SELECT 1

BEGIN;
---
BEGIN

DECLARE c CURSOR FOR SELECT format_type(kind, NULL) FROM kinds ORDER BY id;
---
DECLARE CURSOR

FETCH 1 FROM c;
---
format_type
integer
FETCH 1

SELECT 1 AS other;
---
other
1
SELECT 1

FETCH 1 FROM c;
---
format_type
text
FETCH 1

COMMIT;
---
COMMIT
