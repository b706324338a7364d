CREATE TABLE kept (id INT PRIMARY KEY);
---
CREATE TABLE

CREATE TEMP TABLE own AS SELECT 1 AS id;
---
SELECT 1

CREATE TEMP VIEW of_kept AS SELECT * FROM kept;
---
CREATE VIEW

CREATE TEMP VIEW of_own AS SELECT * FROM own;
---
CREATE VIEW

CREATE TEMP SEQUENCE counter;
---
CREATE SEQUENCE

SET default_transaction_read_only = on;
---
SET

SELECT * FROM own WHERE id NOT IN (SELECT id FROM kept) FOR UPDATE;
---
id
1
SELECT 1

SELECT * FROM own o LEFT JOIN kept USING (id) FOR SHARE OF o;
---
id
1
SELECT 1

SELECT * FROM own, kept FOR UPDATE;
---
25006 cannot execute SELECT FOR UPDATE in a read-only transaction

SELECT * FROM (SELECT * FROM kept) own FOR UPDATE OF own;
---
25006 cannot execute SELECT FOR UPDATE in a read-only transaction

# A temporary view counts as its tables.
SELECT * FROM of_kept FOR UPDATE;
---
25006 cannot execute SELECT FOR UPDATE in a read-only transaction

INSERT INTO of_kept VALUES (1);
---
25006 cannot execute INSERT in a read-only transaction

INSERT INTO of_own VALUES (2);
---
INSERT 0 1

SELECT setval('counter', 5), nextval('pg_temp.counter');
---
setval | nextval
5 | 6
SELECT 1

SET default_transaction_read_only = off;
---
SET

DISCARD TEMP;
---
DISCARD TEMP
