CREATE TABLE t (id INT);
CREATE SEQUENCE shared;
CREATE TEMP TABLE t (id SERIAL, n INT);
CREATE TEMP TABLE numbered (id INT DEFAULT nextval('shared'));
SET default_transaction_read_only = on;
INSERT INTO t (n) VALUES (1), (2);
BEGIN;
UPDATE pg_temp.t SET n = 3;
DELETE FROM t WHERE id = 1;
COMMIT;
---
CREATE TABLE
CREATE SEQUENCE
CREATE TABLE
CREATE TABLE
SET
INSERT 0 2
BEGIN
UPDATE 2
DELETE 1
COMMIT

# Nothing that other sessions see may change.
INSERT INTO public.t VALUES (1);
---
25006 cannot execute INSERT in a read-only transaction

INSERT INTO numbered DEFAULT VALUES;
---
25006 cannot execute INSERT in a read-only transaction

INSERT INTO t (n) VALUES (nextval('shared'));
---
25006 cannot execute nextval() in a read-only transaction

SET search_path = public, pg_temp;
INSERT INTO t VALUES (1);
---
25006 cannot execute INSERT in a read-only transaction
