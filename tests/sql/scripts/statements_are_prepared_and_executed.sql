# PREPARE decides the types of the parameters, and finds the errors of the statement.

CREATE TABLE items (id INT PRIMARY KEY, day DATE, price DECIMAL(10, 2));
---
CREATE TABLE

INSERT INTO items VALUES (1, '2020-01-01', 1.5), (2, '2021-01-01', 2.5);
---
INSERT 0 2

PREPARE one AS SELECT * FROM items WHERE id = $1;
---
PREPARE

PREPARE one AS SELECT 1;
---
42P05 prepared statement "one" already exists

PREPARE two AS SELECT $2::INT8;
---
42P18 could not determine data type of parameter $1

PREPARE two AS SELECT nothing FROM items;
---
42703 column "nothing" does not exist

PREPARE two AS CREATE TABLE other (a INT);
---
42601 syntax error at or near "CREATE"

PREPARE two (INT, UNKNOWN, DECIMAL(4, 1)) AS INSERT INTO items VALUES ($1, $2, $3) RETURNING *;
---
PREPARE

# EXECUTE takes expressions, and casts them as an assignment does.

EXECUTE one(1 + 1);
---
id | day | price
2 | 2021-01-01 | 2.50
SELECT 1

EXECUTE one(1.4);
---
id | day | price
1 | 2020-01-01 | 1.50
SELECT 1

EXECUTE one(NULL);
---
id | day | price
SELECT 0

EXECUTE one('x');
---
22P02 invalid input syntax for type integer: "x"

EXECUTE one(now());
---
42804 parameter $1 of type timestamp with time zone cannot be coerced to the expected type integer
hint: You will need to rewrite or cast the expression.

EXECUTE one;
---
42601 wrong number of parameters for prepared statement "one"
detail: Expected 1 parameters but got 0.

EXECUTE one(1, 2);
---
42601 wrong number of parameters for prepared statement "one"
detail: Expected 1 parameters but got 2.

EXECUTE one();
---
42601 syntax error at or near ")"

EXECUTE one(1;
---
42601 syntax error at end of input

EXECUTE one((SELECT 1));
---
0A000 cannot use a sub-query in an EXECUTE parameter

EXECUTE two(3, '2022-02-02', 7.25);
---
id | day | price
3 | 2022-02-02 | 7.30
INSERT 0 1

EXECUTE two(3, '2022-02-02', 7.25);
---
23505 duplicate key value violates unique constraint "items_pkey"
detail: Key (id)=(3) already exists.

EXPLAIN EXECUTE one(1);
---
QUERY PLAN
Index Scan using items_pkey on items  (cost=3.00..3.00 rows=1)
  Index Cond: (id = 1)
EXPLAIN

EXPLAIN EXECUTE none;
---
26000 prepared statement "none" does not exist

# A prepared query keeps its columns, and sees the present tables.

PREPARE everything AS SELECT * FROM items;
---
PREPARE

DROP TABLE items;
---
DROP TABLE

EXECUTE everything;
---
42P01 relation "items" does not exist

CREATE TABLE items (id INT);
---
CREATE TABLE

EXECUTE everything;
---
0A000 cached plan must not change result type
hint: DEALLOCATE the statement, and PREPARE it again.

CREATE TABLE other (id INT, day DATE, price DECIMAL(10, 2));
---
CREATE TABLE

# Sequences advance once for each EXECUTE.

CREATE SEQUENCE numbers;
---
CREATE SEQUENCE

PREPARE next_row AS INSERT INTO other VALUES (nextval('numbers'), $1);
---
PREPARE

EXECUTE next_row('2020-02-02');
---
INSERT 0 1

EXECUTE next_row('2020-02-03');
---
INSERT 0 1

SELECT * FROM other;
---
id | day | price
1 | 2020-02-02 | NULL
2 | 2020-02-03 | NULL
SELECT 2

# A rollback keeps prepared statements, and a failed transaction executes none.

BEGIN;
---
BEGIN

PREPARE within AS SELECT 'within' AS place;
---
PREPARE

EXECUTE within;
---
place
within
SELECT 1

EXECUTE none;
---
26000 prepared statement "none" does not exist

ROLLBACK;
---
ROLLBACK

EXECUTE within;
---
place
within
SELECT 1

BEGIN READ ONLY;
---
BEGIN

EXECUTE next_row('2020-02-04');
---
25006 cannot execute INSERT in a read-only transaction

ROLLBACK;
---
ROLLBACK

DEALLOCATE PREPARE within;
---
DEALLOCATE

DEALLOCATE within;
---
26000 prepared statement "within" does not exist

DEALLOCATE ALL;
---
DEALLOCATE ALL

EXECUTE one(1);
---
26000 prepared statement "one" does not exist
