# A change that a stored row cannot bear fails with the error of that row, and leaves the table as it was.
CREATE TABLE t (id BIGINT PRIMARY KEY, b INT, w TEXT);
---
CREATE TABLE

INSERT INTO t VALUES (1, 1, 'ab'), (5000000000, 0, 'too long');
---
INSERT 0 2

ALTER TABLE t ADD CHECK (10 / b > 1);
---
22012 division by zero

ALTER TABLE t ALTER id TYPE INT;
---
22003 integer out of range

ALTER TABLE t ALTER w TYPE VARCHAR(3);
---
22001 value too long for type character varying(3)

ALTER TABLE t ALTER w TYPE INT USING w::int;
---
22P02 invalid input syntax for type integer: "ab"

ALTER TABLE t ADD g INT GENERATED ALWAYS AS (10 / b) STORED;
---
22012 division by zero

CREATE INDEX ON t ((10 / b));
---
22012 division by zero

BEGIN; ALTER TABLE t ALTER w TYPE VARCHAR(3);
---
22001 value too long for type character varying(3)

ROLLBACK;
---
ROLLBACK

BEGIN; ALTER TABLE t ADD CHECK (10 / b > 1);
---
22012 division by zero

ROLLBACK;
---
ROLLBACK

BEGIN; ALTER TABLE t ALTER id TYPE INT;
---
22003 integer out of range

ROLLBACK;
---
ROLLBACK

BEGIN; ALTER TABLE t ADD g INT GENERATED ALWAYS AS (10 / b) STORED;
---
22012 division by zero

ROLLBACK;
---
ROLLBACK

INSERT INTO t VALUES (6000000000, 0, 'longer still');
---
INSERT 0 1

SELECT * FROM t ORDER BY id;
---
id | b | w
1 | 1 | ab
5000000000 | 0 | too long
6000000000 | 0 | longer still
SELECT 3
