# Row-level security.  The expected answers are those of PostgreSQL 15.

CREATE ROLE ann LOGIN;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

CREATE TABLE docs (id INT PRIMARY KEY, owner TEXT, body TEXT, n TEXT, u INT UNIQUE);
---
CREATE TABLE

INSERT INTO docs VALUES (1,'ann','a1','7',1),(2,'root','secret','abc',2),(3,'ann','a3','9',3);
---
INSERT 0 3

GRANT ALL ON docs TO ann;
---
GRANT

ALTER TABLE docs ENABLE ROW LEVEL SECURITY;
---
ALTER TABLE

SET ROLE ann;
---
SET

SELECT * FROM docs;
---
id | owner | body | n | u
SELECT 0

SELECT * FROM docs WHERE id = 2;
---
id | owner | body | n | u
SELECT 0

INSERT INTO docs VALUES (5,'ann','x','1',5);
---
42501 new row violates row-level security policy for table "docs"

RESET ROLE;
---
RESET

CREATE POLICY own ON docs USING (owner = current_user);
---
CREATE POLICY

SET ROLE ann;
---
SET

SELECT * FROM docs ORDER BY id;
---
id | owner | body | n | u
1 | ann | a1 | 7 | 1
3 | ann | a3 | 9 | 3
SELECT 2

SELECT * FROM docs WHERE id = 2;
---
id | owner | body | n | u
SELECT 0

SELECT * FROM docs WHERE id = 1;
---
id | owner | body | n | u
1 | ann | a1 | 7 | 1
SELECT 1

SELECT id FROM docs WHERE n::int > 0 ORDER BY id;
---
id
1
3
SELECT 2

SELECT id FROM docs WHERE id > 1 AND n::int > 0 ORDER BY id;
---
id
3
SELECT 1

SELECT id, n::int FROM docs ORDER BY id;
---
id | n
1 | 7
3 | 9
SELECT 2

SELECT count(*) FROM docs;
---
count
2
SELECT 1

SELECT max(id), min(id) FROM docs;
---
max | min
3 | 1
SELECT 1

SELECT id FROM docs ORDER BY id DESC LIMIT 5;
---
id
3
1
SELECT 2

SELECT a.id, b.id FROM docs a JOIN docs b ON a.id <= b.id ORDER BY 1, 2;
---
id | id
1 | 1
1 | 3
3 | 3
SELECT 3

SELECT x.p FROM docs AS x(p, q, r) ORDER BY 1;
---
p
1
3
SELECT 2

INSERT INTO docs VALUES (5,'ann','x','1',5);
---
INSERT 0 1

INSERT INTO docs VALUES (6,'root','x','1',6);
---
42501 new row violates row-level security policy for table "docs"

INSERT INTO docs VALUES (2,'ann','x','1',7);
---
23505 duplicate key value violates unique constraint "docs_pkey"

INSERT INTO docs SELECT g, 'ann', 'y', '1', g FROM generate_series(100, 1200) g;
---
INSERT 0 1101

SELECT count(*) FROM docs;
---
count
1104
SELECT 1

UPDATE docs SET body = 'mine' WHERE id IN (1, 2);
---
UPDATE 1

UPDATE docs SET owner = 'root' WHERE id = 1;
---
42501 new row violates row-level security policy for table "docs"

UPDATE docs SET body = 'z';
---
UPDATE 1104

UPDATE docs SET body = 'w' WHERE n::int = 7;
---
UPDATE 1

UPDATE docs SET body = 'v' WHERE id = 2;
---
UPDATE 0

DELETE FROM docs WHERE id = 2;
---
DELETE 0

DELETE FROM docs WHERE id > 50;
---
DELETE 1101

DELETE FROM docs WHERE n::int = 12345;
---
DELETE 0

INSERT INTO docs VALUES (2,'ann','x','1',77) ON CONFLICT (id) DO UPDATE SET body = 'stolen';
---
42501 new row violates row-level security policy (USING expression) for table "docs"

INSERT INTO docs VALUES (1,'ann','x','1',77) ON CONFLICT (id) DO UPDATE SET body = 'mine2';
---
INSERT 0 1

INSERT INTO docs VALUES (1,'ann','x','1',77) ON CONFLICT (id) DO UPDATE SET owner = 'root';
---
42501 new row violates row-level security policy for table "docs"

INSERT INTO docs VALUES (2,'ann','x','1',77) ON CONFLICT (id) DO NOTHING;
---
INSERT 0 0

SELECT id FROM docs WHERE id < 3 FOR UPDATE;
---
id
1
SELECT 1

SELECT id FROM docs WHERE id = 2 FOR UPDATE;
---
id
SELECT 0

SELECT id FROM docs ORDER BY id FOR UPDATE SKIP LOCKED;
---
id
1
3
5
SELECT 3

UPDATE docs d SET body = e.body FROM docs e WHERE d.id = e.id;
---
UPDATE 3

SET row_security = off;
---
SET

SELECT * FROM docs;
---
42501 query would be affected by row-level security policy for table "docs"

SELECT * FROM docs WHERE id = 1;
---
42501 query would be affected by row-level security policy for table "docs"

UPDATE docs SET body = 'q' WHERE id = 1;
---
42501 query would be affected by row-level security policy for table "docs"

RESET row_security;
---
RESET

RESET ROLE;
---
RESET

SELECT id, owner, body FROM docs ORDER BY id;
---
id | owner | body
1 | ann | mine2
2 | root | secret
3 | ann | z
5 | ann | z
SELECT 4

CREATE VIEW alldocs AS SELECT * FROM docs;
---
CREATE VIEW

GRANT SELECT ON alldocs TO ann;
---
GRANT

SET ROLE ann;
---
SET

SELECT id FROM alldocs ORDER BY id;
---
id
1
2
3
5
SELECT 4

RESET ROLE;
---
RESET

CREATE POLICY r ON docs AS RESTRICTIVE FOR SELECT TO ann USING (id <> 3);
---
CREATE POLICY

CREATE POLICY up ON docs FOR UPDATE TO PUBLIC USING (id = 2) WITH CHECK (true);
---
CREATE POLICY

CREATE POLICY own ON docs USING (true);
---
42710 policy "own" for table "docs" already exists

CREATE POLICY bad ON docs FOR INSERT USING (true);
---
42601 only WITH CHECK expression allowed for INSERT

CREATE POLICY bad ON docs FOR SELECT WITH CHECK (true);
---
42601 WITH CHECK cannot be applied to SELECT or DELETE

CREATE POLICY bad ON docs USING (nope = 1);
---
42703 column "nope" does not exist

CREATE POLICY bad ON docs USING (1);
---
42804 argument of POLICY must be type boolean, not type integer

SET ROLE ann;
---
SET

SELECT id FROM docs ORDER BY id;
---
id
1
5
SELECT 2

UPDATE docs SET body = 'hm' WHERE id = 2;
---
UPDATE 0

UPDATE docs SET body = 'hm';
---
UPDATE 4

RESET ROLE;
---
RESET

SELECT id, owner, body FROM docs ORDER BY id;
---
id | owner | body
1 | ann | hm
2 | root | hm
3 | ann | hm
5 | ann | hm
SELECT 4

SELECT policyname, permissive, roles, cmd, qual, with_check FROM pg_policies ORDER BY 1;
---
policyname | permissive | roles | cmd | qual | with_check
own | PERMISSIVE | {public} | ALL | (owner = CURRENT_USER) | NULL
r | RESTRICTIVE | {ann} | SELECT | (id <> 3) | NULL
up | PERMISSIVE | {public} | UPDATE | (id = 2) | true
SELECT 3

SELECT relrowsecurity, relforcerowsecurity FROM pg_class WHERE relname = 'docs';
---
relrowsecurity | relforcerowsecurity
t | f
SELECT 1

ALTER TABLE docs SET (audit = 'write, all');
---
22023 invalid value for table option "audit": "write, all"
hint: Give 'read', 'write' or 'read, write'.

ALTER TABLE docs SET (audit = 'write, read');
---
ALTER TABLE

SHOW CREATE DATABASE;
---
object_type | schema_name | object_name | create_statement
table | public | docs | CREATE TABLE docs (
    id integer NOT NULL,
    owner text,
    body text,
    n text,
    u integer,
    CONSTRAINT docs_pkey PRIMARY KEY (id),
    CONSTRAINT docs_u_key UNIQUE (u)
)
view | public | alldocs | CREATE VIEW alldocs (id, owner, body, n, u) AS SELECT docs.id, docs.owner, docs.body, docs.n, docs.u FROM public.docs
policy | public | docs | CREATE POLICY own ON docs FOR ALL TO PUBLIC USING (owner = CURRENT_USER)
policy | public | docs | CREATE POLICY r ON docs AS RESTRICTIVE FOR SELECT TO ann USING (id <> 3)
policy | public | docs | CREATE POLICY up ON docs FOR UPDATE TO PUBLIC USING (id = 2) WITH CHECK (true)
policy | public | docs | ALTER TABLE docs SET (audit = 'read, write')
policy | public | docs | ALTER TABLE docs ENABLE ROW LEVEL SECURITY
rights | public | NULL | GRANT SELECT ON TABLE alldocs TO ann
rights | public | NULL | GRANT SELECT, INSERT, UPDATE, DELETE, TRUNCATE, REFERENCES, TRIGGER ON TABLE docs TO ann
SHOW

ALTER TABLE docs RENAME COLUMN owner TO keeper;
---
ALTER TABLE

ALTER TABLE docs RENAME TO papers;
---
ALTER TABLE

SET ROLE ann;
---
SET

SELECT id, keeper FROM papers ORDER BY id;
---
id | keeper
1 | ann
5 | ann
SELECT 2

CREATE POLICY mine ON papers USING (true);
---
42501 must be owner of table papers

ALTER TABLE papers DISABLE ROW LEVEL SECURTY;
---
42601 syntax error at or near "SECURTY"

GRANT SELECT ON papers, TO public;
---
42601 syntax error at or near "TO"

ALTER TABLE papers DISABLE ROW LEVEL SECURITY;
---
42501 must be owner of table papers

RESET ROLE;
---
RESET

ALTER TABLE papers DROP COLUMN keeper;
---
2BP01 cannot drop column keeper of table papers because other objects depend on it
detail: policy own on table papers depends on column keeper of table papers
hint: Use DROP ... CASCADE to drop the dependent objects too.

ALTER TABLE papers ALTER COLUMN id TYPE bigint;
---
0A000 cannot alter type of a column used by a view or rule
detail: rule _RETURN on view alldocs depends on column "id"

SELECT count(*) FROM papers;
---
count
4
SELECT 1

ALTER POLICY own ON papers RENAME TO own2;
---
ALTER POLICY

ALTER POLICY own2 ON papers USING (keeper = current_user OR id = 2);
---
ALTER POLICY

ALTER POLICY nope ON papers USING (true);
---
42704 policy "nope" for table "papers" does not exist

DROP POLICY IF EXISTS nope ON papers;
---
notice: 00000 policy "nope" for relation "papers" does not exist, skipping
DROP POLICY

DROP POLICY up ON papers;
---
DROP POLICY

DROP ROLE ann;
---
2BP01 role "ann" cannot be dropped because some objects depend on it
detail: privileges for view alldocs in database defaultdb
privileges for table papers in database defaultdb
target of policy r on table papers in database defaultdb
hint: REASSIGN OWNED BY and DROP OWNED BY "ann" remove the dependencies, in each database.

DROP OWNED BY ann;
---
DROP OWNED

DROP ROLE ann;
---
DROP ROLE

ALTER TABLE papers OWNER TO root;
---
ALTER TABLE

DROP TABLE papers CASCADE;
---
notice: 00000 drop cascades to view alldocs
DROP TABLE

CREATE ROLE own LOGIN;
---
CREATE ROLE

GRANT CREATE ON SCHEMA public TO own;
---
GRANT

SET ROLE own;
---
SET

CREATE TABLE f (a INT PRIMARY KEY, b TEXT, c INT);
---
CREATE TABLE

INSERT INTO f VALUES (1,'x',1),(2,'y',2);
---
INSERT 0 2

ALTER TABLE f ENABLE ROW LEVEL SECURITY;
---
ALTER TABLE

SELECT count(*) FROM f;
---
count
2
SELECT 1

CREATE POLICY p ON f USING (a = 1);
---
CREATE POLICY

ALTER TABLE f FORCE ROW LEVEL SECURITY;
---
ALTER TABLE

SELECT count(*) FROM f;
---
count
1
SELECT 1

ALTER TABLE f ALTER COLUMN c TYPE text;
---
ALTER TABLE

ALTER TABLE f DROP COLUMN a;
---
2BP01 cannot drop column a of table f because other objects depend on it
detail: policy p on table f depends on column a of table f
hint: Use DROP ... CASCADE to drop the dependent objects too.

ALTER TABLE f ADD UNIQUE (b);
---
ALTER TABLE

ALTER TABLE f ADD CHECK (length(b) < 2);
---
ALTER TABLE

ALTER TABLE f ADD COLUMN z INT DEFAULT 5;
---
ALTER TABLE

ALTER TABLE f NO FORCE ROW LEVEL SECURITY;
---
ALTER TABLE

SELECT * FROM f ORDER BY 1;
---
a | b | c | z
1 | x | 1 | 5
2 | y | 2 | 5
SELECT 2

RESET ROLE;
---
RESET

DROP TABLE f;
---
DROP TABLE

DROP OWNED BY own;
---
DROP OWNED

DROP ROLE own;
---
DROP ROLE
