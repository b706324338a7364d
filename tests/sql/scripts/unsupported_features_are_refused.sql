# Functions whose effect is missing here must fail instead of doing nothing.

SELECT get_lock('a', 1);
---
42883 function get_lock(unknown, integer) does not exist

CREATE TABLE t (id INT PRIMARY KEY);
---
CREATE TABLE

BEGIN; INSERT INTO t VALUES (1);
---
BEGIN
INSERT 0 1

PREPARE TRANSACTION 'x';
---
0A000 PREPARE TRANSACTION is not supported

SELECT 1;
---
25P02 current transaction is aborted, commands ignored until end of transaction block
hint: Send ROLLBACK.

ROLLBACK;
---
ROLLBACK

COMMIT PREPARED 'x';
---
0A000 COMMIT PREPARED is not supported

ROLLBACK PREPARED 'x';
---
0A000 ROLLBACK PREPARED is not supported

CREATE TABLE u (id INT PRIMARY KEY, t INT REFERENCES t (id) MATCH PARTIAL);
---
0A000 MATCH PARTIAL is not supported for foreign keys

CREATE TEMPORARY TABLE w (id INT PRIMARY KEY);
---
CREATE TABLE

SET array_nulls = off;
---
0A000 parameter "array_nulls" does not support the value "off"
hint: Supported values: 'on'.

SELECT count(*) FROM t;
---
count
0
SELECT 1

DELETE FROM information_schema.tables;
---
55000 cannot delete from view "tables"
detail: This view can only be read.
