# A query starts again in a transaction block when its function first writes.  What it did to the session before is undone.
CREATE TABLE t (id INT);
CREATE FUNCTION once() RETURNS INT LANGUAGE plpgsql AS $$BEGIN
  IF current_setting('app.done', true) = 'on' THEN RETURN 0; END IF;
  PERFORM set_config('app.done', 'on', false);
  INSERT INTO t VALUES (1);
  RETURN 1;
END$$;
---
CREATE TABLE
CREATE FUNCTION

SELECT once();
---
once
1
SELECT 1

SELECT once(), count(*) FROM t;
---
once | count
0 | 1
SELECT 1

SET app.tenant = 'a';
CREATE FUNCTION as_other() RETURNS TEXT LANGUAGE plpgsql AS $$DECLARE old TEXT := current_setting('app.tenant'); BEGIN
  PERFORM set_config('app.tenant', 'b', false);
  INSERT INTO t VALUES (2);
  PERFORM set_config('app.tenant', old, false);
  RETURN old;
END$$;
---
SET
CREATE FUNCTION

SELECT as_other();
---
as_other
a
SELECT 1

SHOW app.tenant;
---
app.tenant
a
SHOW

CREATE SEQUENCE numbers;
CREATE FUNCTION step() RETURNS BIGINT LANGUAGE plpgsql AS $$DECLARE old BIGINT := currval('numbers'); new BIGINT := nextval('numbers'); BEGIN
  INSERT INTO t VALUES (new);
  RETURN new - old;
END$$;
SELECT nextval('numbers');
---
CREATE SEQUENCE
CREATE FUNCTION
nextval
1
SELECT 1

SELECT step();
---
step
1
SELECT 1

# A statement that fails changes no setting.
SELECT set_config('app.tenant', 'c', false), 1 / (id - id) FROM t;
---
22012 division by zero

SHOW app.tenant;
---
app.tenant
a
SHOW
