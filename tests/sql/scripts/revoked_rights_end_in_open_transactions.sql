# A transaction keeps the tables of its beginning, but each of its statements has the rights of now.

CREATE ROLE ann LOGIN;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

CREATE ROLE readers;
---
CREATE ROLE

CREATE TABLE secret (id INT PRIMARY KEY, word TEXT);
---
CREATE TABLE

INSERT INTO secret VALUES (1, 'one'), (2, 'two'), (3, 'three');
---
INSERT 0 3

GRANT ALL ON secret TO ann;
---
GRANT

-- session ann
BEGIN; SELECT word FROM secret WHERE id = 1;
---
BEGIN
word
one
SELECT 1

CREATE TABLE other (id INT PRIMARY KEY);
---
CREATE TABLE

-- session ann
UPDATE secret SET word = 'TWO' WHERE id = 2;
---
UPDATE 1

REVOKE ALL ON secret FROM ann;
---
REVOKE

-- session ann
DELETE FROM secret WHERE id = 2;
---
42501 permission denied for table secret

-- session ann
ROLLBACK;
---
ROLLBACK

# New rights hold, too.  Row locks read the newest rows, but not without rights.

-- session ann
BEGIN; SELECT count(*) FROM other;
---
42501 permission denied for table other

-- session ann
ROLLBACK; BEGIN; SELECT count(*) FROM pg_class WHERE relname = 'secret';
---
ROLLBACK
BEGIN
count
1
SELECT 1

GRANT SELECT, UPDATE ON secret TO readers;
---
GRANT

GRANT readers TO ann;
---
GRANT ROLE

INSERT INTO secret VALUES (4, 'four');
---
INSERT 0 1

# Executors differ: DuckDB looks for rows to lock in the transaction's snapshot, which is older than this row.
-- session ann
SELECT * FROM secret WHERE id = 4 FOR UPDATE;
---
id | word
4 | four
SELECT 1

INSERT INTO secret VALUES (5, 'five');
---
INSERT 0 1

REVOKE readers FROM ann;
---
REVOKE ROLE

-- session ann
SELECT * FROM secret WHERE id = 5 FOR UPDATE;
---
42501 permission denied for table secret

-- session ann
ROLLBACK;
---
ROLLBACK

# Policies.

GRANT SELECT, INSERT ON secret TO ann;
---
GRANT

-- session ann
BEGIN; SELECT count(*) FROM secret;
---
BEGIN
count
5
SELECT 1

ALTER TABLE secret ENABLE ROW LEVEL SECURITY;
---
ALTER TABLE

CREATE POLICY few ON secret USING (id < 3);
---
CREATE POLICY

-- session ann
SELECT id FROM secret ORDER BY id;
---
id
1
2
SELECT 2

ALTER TABLE secret ADD COLUMN owner TEXT DEFAULT 'ann';
---
ALTER TABLE

CREATE POLICY own ON secret AS RESTRICTIVE USING (owner = current_user);
---
CREATE POLICY

# The transaction does not know the new column.

-- session ann
SELECT id FROM secret ORDER BY id;
---
40001 could not serialize access: table "secret" is being changed by another transaction
hint: Run the transaction again.

-- session ann
ROLLBACK; BEGIN; SELECT id, owner FROM secret ORDER BY id;
---
ROLLBACK
BEGIN
id | owner
1 | ann
2 | ann
SELECT 2

DROP OWNED BY ann;
---
DROP OWNED

DROP ROLE ann;
---
DROP ROLE

-- session ann
SELECT 1;
---
28000 role "ann" does not exist
detail: It was dropped while this session used it.
hint: Connect again.

-- session ann
COMMIT;
---
ROLLBACK
