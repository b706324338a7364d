# Errors, statistics and the tables about the cluster show no values, and no statements of others, that the user may not read.

CREATE ROLE bob LOGIN;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

CREATE TABLE people (id INT PRIMARY KEY, name TEXT, salary INT UNIQUE CHECK (salary > 0));
---
CREATE TABLE

INSERT INTO people VALUES (1, 'Ada', 10), (2, 'Bo', 20);
---
INSERT 0 2

CREATE TABLE child (id SERIAL PRIMARY KEY, person INT REFERENCES people);
---
CREATE TABLE

GRANT SELECT (id, name), INSERT, UPDATE ON people TO bob;
---
GRANT

GRANT CREATE ON SCHEMA public TO bob;
---
GRANT

GRANT INSERT ON child TO bob;
---
GRANT

ANALYZE people;
---
ANALYZE

SET ROLE bob;
---
SET

INSERT INTO people VALUES (1, 'Cy', 30);
---
23505 duplicate key value violates unique constraint "people_pkey"
detail: Key (id)=(1) already exists.

INSERT INTO people VALUES (3, 'Cy', 20);
---
23505 duplicate key value violates unique constraint "people_salary_key"

UPDATE people SET salary = -20 WHERE id = 1;
---
23514 new row for relation "people" violates check constraint "people_salary_check"
detail: Failing row contains (id, name) = (1, Ada).

INSERT INTO child VALUES (1, 77);
---
23503 insert or update on table "child" violates foreign key constraint "child_person_fkey"
detail: Key is not present in table "people".

INSERT INTO child (person) VALUES (1);
---
42501 permission denied for sequence child_id_seq

CREATE TABLE copied (LIKE people);
---
42501 permission denied for table people

INSERT INTO people (id) VALUES (1) ON CONFLICT ON CONSTRAINT people_salary_key DO NOTHING;
---
42501 permission denied for table people

SELECT column_name, least, greatest FROM system.table_statistics WHERE table_name = 'people';
---
column_name | least | greatest
id | 1 | 2
name | Ada | Bo
SELECT 2

SHOW STATISTICS FOR TABLE people;
---
column_name | row_count | distinct_count | null_share | average_bytes | least | greatest | most_common | made_at
id | 2 | 2 | 0 | 4 | 1 | 2 | NULL | 2023-11-14 22:13:20+00
name | 2 | 2 | 0 | 2.5 | Ada | Bo | NULL | 2023-11-14 22:13:20+00
SHOW

SELECT usename, state, query FROM pg_stat_activity;
---
usename | state | query
root | NULL | <insufficient privilege>
SELECT 1

SELECT state, statement FROM system.transactions;
---
state | statement
SELECT 0

SHOW SEQUENCES;
---
sequence_name | create_statement | last_value | is_called | owner_table | owner_column
child_id_seq | CREATE SEQUENCE child_id_seq MINVALUE 1 MAXVALUE 2147483647 | NULL | NULL | child | id
SHOW

SHOW CREATE DATABASE;
---
42501 permission denied for sequence child_id_seq

SHOW CONSISTENCY;
---
42501 permission denied to check the cluster
hint: It takes a superuser.

RESET ROLE;
---
RESET

SELECT column_name, least, greatest FROM system.table_statistics WHERE table_name = 'people';
---
column_name | least | greatest
id | 1 | 2
name | Ada | Bo
salary | 10 | 20
SELECT 3

SELECT usename, state, query FROM pg_stat_activity;
---
usename | state | query
root | idle | 
SELECT 1
