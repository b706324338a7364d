CREATE TABLE t (id INT PRIMARY KEY, a TEXT, b VARCHAR(3), c INT, d DECIMAL(5,2), e REAL, f CHAR(3));
INSERT INTO t VALUES (1, '1', 'x', 1, 1.5, 0.5, 'a'), (2, '22', 'yz', NULL, 2.5, 0.25, 'b');
---
CREATE TABLE
INSERT 0 2

# Wider types do not change older rows.
ALTER TABLE t ALTER b TYPE VARCHAR(10), ALTER c SET DATA TYPE BIGINT, ALTER COLUMN d TYPE DECIMAL(12, 2), ALTER e TYPE DOUBLE PRECISION;
---
ALTER TABLE

INSERT INTO t VALUES (3, '333', '1234567890', 9999999999, 1234567.89, 1e300, 'c');
---
INSERT 0 1

SELECT * FROM t ORDER BY id;
---
id | a | b | c | d | e | f
1 | 1 | x | 1 | 1.50 | 0.5 | a  
2 | 22 | yz | NULL | 2.50 | 0.25 | b  
3 | 333 | 1234567890 | 9999999999 | 1234567.89 | 1e+300 | c  
SELECT 3

SELECT sum(c), sum(d), max(e) FROM t;
---
sum | sum | max
10000000000 | 1234571.89 | 1e+300
SELECT 1

UPDATE t SET a = a || '0' WHERE id < 3;
---
UPDATE 2

SELECT * FROM t ORDER BY id;
---
id | a | b | c | d | e | f
1 | 10 | x | 1 | 1.50 | 0.5 | a  
2 | 220 | yz | NULL | 2.50 | 0.25 | b  
3 | 333 | 1234567890 | 9999999999 | 1234567.89 | 1e+300 | c  
SELECT 3

# Other types need a cast that assignment knows, or USING.
ALTER TABLE t ALTER a TYPE INT;
---
42804 column "a" cannot be cast automatically to type integer
hint: You might need to specify "USING a::integer".

ALTER TABLE t ALTER a TYPE INT USING a = '10';
---
42804 result of USING clause for column "a" cannot be cast automatically to type integer
hint: You might need to add an explicit cast.

ALTER TABLE t ALTER a TYPE SMALLINT USING a::SMALLINT + c;
---
22003 smallint out of range

ALTER TABLE t ALTER a TYPE SMALLINT USING a::SMALLINT;
---
ALTER TABLE

ALTER TABLE t ALTER b TYPE VARCHAR(5);
---
22001 value too long for type character varying(5)

ALTER TABLE t ALTER b TYPE VARCHAR(5) USING substr(b, 1, 5), ALTER f TYPE TEXT;
---
ALTER TABLE

SELECT id, a, b, f || '|' AS f FROM t ORDER BY id;
---
id | a | b | f
1 | 10 | x | a|
2 | 220 | yz | b|
3 | 333 | 12345 | c|
SELECT 3

# Indexes are written again with the rows.
CREATE UNIQUE INDEX i ON t (c, a);
---
CREATE INDEX

ALTER TABLE t ALTER id TYPE TEXT, ALTER c TYPE TEXT;
---
ALTER TABLE

SELECT id, c FROM t WHERE c = '9999999999';
---
id | c
3 | 9999999999
SELECT 1

SELECT id, c FROM t WHERE id = '2';
---
id | c
2 | NULL
SELECT 1

ALTER TABLE t ALTER b TYPE TEXT USING 'same', ALTER c TYPE INT USING 1, ALTER a TYPE INT USING 2;
---
23505 could not create unique index "i"
detail: Key (c, a)=(1, 2) is duplicated.

# Defaults, constraints and sequences must fit.
CREATE TABLE s (id SERIAL PRIMARY KEY, a INT DEFAULT 5 CHECK (a > 0));
---
CREATE TABLE

ALTER TABLE s ALTER a TYPE TEXT;
---
42883 operator does not exist: text > integer
hint: cast one of the operands

ALTER TABLE s ALTER id TYPE DATE USING NULL;
---
42804 default for column "id" cannot be cast automatically to type date

ALTER TABLE s ALTER id TYPE BIGINT, ALTER a TYPE DECIMAL(10, 1);
---
ALTER TABLE

INSERT INTO s DEFAULT VALUES;
---
INSERT 0 1

SELECT setval('s_id_seq', 3000000000);
---
setval
3000000000
SELECT 1

INSERT INTO s DEFAULT VALUES;
---
INSERT 0 1

SELECT * FROM s ORDER BY id;
---
id | a
1 | 5.0
3000000001 | 5.0
SELECT 2

# A statement in a block, and its rollback.
BEGIN;
---
BEGIN

INSERT INTO s VALUES (7, 7);
---
INSERT 0 1

ALTER TABLE s DROP a, ADD a TEXT DEFAULT 'new', ADD u UUID DEFAULT gen_random_uuid();
---
ALTER TABLE

INSERT INTO s VALUES (8, 'x');
---
INSERT 0 1

SELECT id, a, u IS NULL AS no_u FROM s ORDER BY id;
---
id | a | no_u
1 | new | f
7 | new | f
8 | x | f
3000000001 | new | f
SELECT 4

ALTER TABLE s ALTER u TYPE TEXT, ALTER a DROP DEFAULT, ALTER a TYPE BYTEA USING 'x';
---
ALTER TABLE

SELECT id, a FROM s ORDER BY id;
---
id | a
1 | \x78
7 | \x78
8 | \x78
3000000001 | \x78
SELECT 4

ROLLBACK;
---
ROLLBACK

SELECT * FROM s ORDER BY id;
---
id | a
1 | 5.0
3000000001 | 5.0
SELECT 2

# Foreign keys hold after their columns have got other types and values.

CREATE TABLE pa (id INT PRIMARY KEY);
---
CREATE TABLE

CREATE TABLE ch (p INT REFERENCES pa);
---
CREATE TABLE

INSERT INTO pa VALUES (1), (2);
---
INSERT 0 2

INSERT INTO ch VALUES (1), (2);
---
INSERT 0 2

ALTER TABLE pa ALTER id TYPE INT USING id + 1;
---
23503 insert or update on table "ch" violates foreign key constraint "ch_p_fkey"
detail: Key (p)=(1) is not present in table "pa".

ALTER TABLE pa ALTER id TYPE INT USING 3 - id;
---
ALTER TABLE

ALTER TABLE pa ALTER id TYPE UUID USING gen_random_uuid();
---
42804 foreign key constraint "ch_p_fkey" cannot be implemented
detail: Key columns "p" and "id" are of incompatible types: integer and uuid.

ALTER TABLE ch ALTER p TYPE TEXT;
---
42804 foreign key constraint "ch_p_fkey" cannot be implemented
detail: Key columns "p" and "id" are of incompatible types: text and integer.

ALTER TABLE pa ALTER id TYPE BIGINT;
---
ALTER TABLE
