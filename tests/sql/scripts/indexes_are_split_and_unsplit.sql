CREATE TABLE t (tenant INT, id INT, name TEXT, tags JSONB, PRIMARY KEY (tenant, id));
---
CREATE TABLE

CREATE INDEX by_name ON t (tenant, lower(name));
---
CREATE INDEX

CREATE INDEX by_tags ON t USING gin (tags);
---
CREATE INDEX

ALTER INDEX by_name SPLIT AT VALUES (10), (20, 'm'), (30, 'x', 7);
---
ALTER INDEX

ALTER INDEX public.t_pkey SPLIT AT VALUES (10), (20);
---
ALTER INDEX

SELECT start_key FROM system.ranges;
---
start_key
/min
/table/t/1/10
/table/t/1/20
/table/t/2/10
/table/t/2/20/m
/table/t/2/30/x/7
SELECT 6

# A key that starts no range is ignored.
ALTER INDEX by_name UNSPLIT AT VALUES (20, 'm'), (25);
---
ALTER INDEX

ALTER TABLE t UNSPLIT ALL;
---
ALTER TABLE

SELECT start_key FROM system.ranges;
---
start_key
/min
/table/t/2/10
/table/t/2/30/x/7
SELECT 3

ALTER INDEX by_name SPLIT AT VALUES (1, 'a', 2, 3);
---
42601 SPLIT AT takes at most 3 values a row: the columns of the index's key

ALTER INDEX by_name UNSPLIT AT VALUES (NULL);
---
42804 UNSPLIT AT takes no NULL

ALTER INDEX by_tags SPLIT AT VALUES ('{}');
---
0A000 SPLIT AT takes no inverted index, because its keys are not values of columns

ALTER INDEX t SPLIT AT VALUES (1);
---
42809 "t" is not an index
hint: It is a table.

ALTER INDEX by_name UNSPLIT ALL VALUES (1);
---
42601 syntax error at or near "VALUES"

BEGIN;
---
BEGIN

ALTER INDEX by_name UNSPLIT ALL;
---
25001 ALTER INDEX ... UNSPLIT ALL cannot run inside a transaction block
hint: Send it before BEGIN or after COMMIT.

ROLLBACK;
---
ROLLBACK

CREATE ROLE ann;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

SET ROLE ann;
---
SET

ALTER INDEX by_name UNSPLIT ALL;
---
42501 must be owner of table t
