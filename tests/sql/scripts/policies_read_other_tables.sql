# Policies with sub-queries.  The expected answers are those of PostgreSQL 15, but for the texts of conditions.

CREATE ROLE ann LOGIN;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

CREATE ROLE bob LOGIN;
---
CREATE ROLE

CREATE TABLE members (tenant INT, name TEXT, PRIMARY KEY (tenant, name));
---
CREATE TABLE

INSERT INTO members VALUES (1, 'ann'), (2, 'ann'), (3, 'bob');
---
INSERT 0 3

CREATE TABLE docs (id INT PRIMARY KEY, tenant INT, body TEXT);
---
CREATE TABLE

INSERT INTO docs VALUES (1, 1, 'a'), (2, 2, 'b'), (3, 3, 'c'), (4, NULL, 'd');
---
INSERT 0 4

GRANT ALL ON docs TO ann, bob;
---
GRANT

ALTER TABLE docs ENABLE ROW LEVEL SECURITY;
---
ALTER TABLE

CREATE POLICY own ON docs USING (tenant IN (SELECT tenant FROM members WHERE name = current_user));
---
CREATE POLICY

# The sub-query runs with the rights of the user.

SET ROLE ann;
---
SET

SELECT * FROM docs;
---
42501 permission denied for table members

RESET ROLE;
---
RESET

GRANT SELECT ON members TO ann, bob;
---
GRANT

SET ROLE ann;
---
SET

SELECT * FROM docs ORDER BY id;
---
id | tenant | body
1 | 1 | a
2 | 2 | b
SELECT 2

SELECT body FROM docs WHERE id = 3;
---
body
SELECT 0

SELECT count(*), max(id) FROM docs;
---
count | max
2 | 2
SELECT 1

SELECT d.id, m.name FROM docs d JOIN members m USING (tenant) ORDER BY 1;
---
id | name
1 | ann
2 | ann
SELECT 2

SELECT id FROM docs WHERE 1 / (id - 3) < 5 ORDER BY id;
---
id
1
2
SELECT 2

SELECT id FROM docs ORDER BY id DESC LIMIT 1;
---
id
2
SELECT 1

SELECT id FROM docs WHERE id IN (1, 3) FOR UPDATE;
---
id
1
SELECT 1

INSERT INTO docs VALUES (5, 1, 'e');
---
INSERT 0 1

INSERT INTO docs VALUES (6, 3, 'f');
---
42501 new row violates row-level security policy for table "docs"

INSERT INTO docs SELECT g, 2, 'g' FROM generate_series(1001, 4000) g;
---
INSERT 0 3000

INSERT INTO docs SELECT 5000, 3, 'g';
---
42501 new row violates row-level security policy for table "docs"

UPDATE docs SET body = 'new' WHERE id IN (1, 3);
---
UPDATE 1

UPDATE docs SET body = upper(body) WHERE body LIKE 'g%' AND id < 1003 RETURNING id, body;
---
id | body
1001 | G
1002 | G
UPDATE 2

UPDATE docs SET tenant = 3 WHERE id = 1;
---
42501 new row violates row-level security policy for table "docs"

INSERT INTO docs VALUES (1, 1, 'x') ON CONFLICT (id) DO UPDATE SET body = 'up' RETURNING body;
---
body
up
INSERT 0 1

INSERT INTO docs VALUES (3, 1, 'x') ON CONFLICT (id) DO UPDATE SET body = 'up';
---
42501 new row violates row-level security policy (USING expression) for table "docs"

DELETE FROM docs WHERE id >= 3 AND tenant = (SELECT max(tenant) FROM members WHERE name = 'ann');
---
DELETE 3000

DELETE FROM docs WHERE id = 3;
---
DELETE 0

# A plan that is kept follows the rows of the other table, and the rights on it.

PREPARE mine AS SELECT id FROM docs WHERE id < $1 ORDER BY id;
---
PREPARE

EXECUTE mine(4);
---
id
1
2
SELECT 2

RESET ROLE;
---
RESET

DELETE FROM members WHERE tenant = 2;
---
DELETE 1

SET ROLE ann;
---
SET

EXECUTE mine(4);
---
id
1
SELECT 1

RESET ROLE;
---
RESET

REVOKE SELECT ON members FROM ann;
---
REVOKE

SET ROLE ann;
---
SET

EXECUTE mine(4);
---
42501 permission denied for table members

RESET ROLE;
---
RESET

GRANT SELECT ON members TO ann;
---
GRANT

# The sub-query may return any number of rows.  Statements on few rows ask only for what they need.

INSERT INTO members SELECT g, 'ann' FROM generate_series(10001, 10300) g;
---
INSERT 0 300

SET ROLE ann;
---
SET

INSERT INTO docs VALUES (20, 10200, 'k'), (21, 10201, 'l');
---
INSERT 0 2

INSERT INTO docs VALUES (22, 9000, 'm');
---
42501 new row violates row-level security policy for table "docs"

SELECT id FROM docs WHERE id IN (3, 20, 21) ORDER BY id;
---
id
20
21
SELECT 2

SELECT count(*) FROM docs WHERE id > 4;
---
count
3
SELECT 1

UPDATE docs SET tenant = tenant + 1 WHERE id = 20 RETURNING tenant;
---
tenant
10201
UPDATE 1

UPDATE docs SET tenant = 9000 WHERE id = 20;
---
42501 new row violates row-level security policy for table "docs"

DELETE FROM docs WHERE id IN (3, 20, 21);
---
DELETE 2

RESET ROLE;
---
RESET

DELETE FROM members WHERE tenant > 10000;
---
DELETE 300

# The other table has policies, too.

ALTER TABLE members ENABLE ROW LEVEL SECURITY;
---
ALTER TABLE

SET ROLE ann;
---
SET

SELECT id FROM docs ORDER BY id;
---
id
SELECT 0

RESET ROLE;
---
RESET

CREATE POLICY self ON members USING (name = current_user);
---
CREATE POLICY

SET ROLE ann;
---
SET

SELECT id FROM docs ORDER BY id;
---
id
1
5
SELECT 2

RESET ROLE;
---
RESET

CREATE POLICY round ON members USING (EXISTS (SELECT 1 FROM docs WHERE docs.tenant = members.tenant));
---
CREATE POLICY

SET ROLE ann;
---
SET

SELECT id FROM docs ORDER BY id;
---
42P17 infinite recursion detected in policy for relation "docs"

RESET ROLE;
---
RESET

DROP POLICY round ON members;
---
DROP POLICY

# Sub-queries may be tied to the row, in USING and WITH CHECK.

ALTER POLICY own ON docs USING (EXISTS (SELECT FROM members m WHERE m.tenant = docs.tenant AND m.name = current_user));
---
ALTER POLICY

CREATE POLICY added ON docs FOR INSERT WITH CHECK (current_user IN (SELECT m.name FROM members m WHERE m.tenant = docs.tenant + 1));
---
CREATE POLICY

CREATE POLICY few ON docs AS RESTRICTIVE USING (id < (SELECT 100 + count(*) FROM members) OR body = ANY (SELECT name FROM members));
---
CREATE POLICY

SET ROLE ann;
---
SET

SELECT id FROM docs ORDER BY id;
---
id
1
5
SELECT 2

INSERT INTO docs VALUES (7, 0, 'h');
---
INSERT 0 1

INSERT INTO docs VALUES (8, 7, 'i');
---
42501 new row violates row-level security policy for table "docs"

INSERT INTO docs VALUES (107, 0, 'j');
---
42501 new row violates row-level security policy for table "docs"

RESET ROLE;
---
RESET

CREATE POLICY wrong ON docs USING (EXISTS (SELECT FROM members m WHERE m.tenannt = docs.tenant));
---
42703 column m.tenannt does not exist
hint: did you mean "tenant"?

CREATE POLICY wrong ON docs USING (id IN (SELECT tenant, name FROM members));
---
42601 subquery must return only one column

CREATE POLICY left_alone ON docs FOR SELECT USING (NOT EXISTS (SELECT FROM members m WHERE m.tenant = docs.tenant AND m.name <> 'x'));
---
CREATE POLICY

SET ROLE ann;
---
SET

SELECT id FROM docs ORDER BY id;
---
id
1
2
3
4
5
7
SELECT 6

RESET ROLE;
---
RESET

# A view reads with the rights of its owner.

CREATE VIEW seen AS SELECT id FROM docs;
---
CREATE VIEW

ALTER VIEW seen OWNER TO bob;
---
ALTER VIEW

GRANT SELECT ON seen TO ann;
---
GRANT

SET ROLE ann;
---
SET

SELECT * FROM seen ORDER BY id;
---
id
1
2
3
4
5
7
SELECT 6

CREATE VIEW mine AS SELECT id FROM docs;
---
42501 permission denied for schema public

SELECT * FROM mine ORDER BY id;
---
42P01 relation "mine" does not exist

RESET ROLE;
---
RESET

# Names may change, and what a policy reads cannot disappear.

ALTER TABLE members RENAME TO people;
---
ALTER TABLE

ALTER TABLE people RENAME COLUMN tenant TO company;
---
ALTER TABLE

SELECT policyname, qual, with_check FROM pg_policies WHERE tablename = 'docs' ORDER BY 1;
---
policyname | qual | with_check
added | NULL | ((tenant + 1) IN ( SELECT m.company AS tenant
   FROM people m
  WHERE (m.name = CURRENT_USER)))
few | ((id < ( SELECT (100 + count(*))
   FROM people)) OR (body IN ( SELECT people.name
   FROM people))) | NULL
left_alone | (NOT COALESCE((tenant IN ( SELECT m.company AS tenant
   FROM people m
  WHERE ((m.name <> 'x'::text) AND (m.company IS NOT NULL)))), false)) | NULL
own | (tenant IN ( SELECT m.company AS tenant
   FROM people m
  WHERE (m.name = CURRENT_USER))) | NULL
SELECT 4

SET ROLE ann;
---
SET

SELECT id FROM docs ORDER BY id;
---
id
1
2
3
4
5
7
SELECT 6

RESET ROLE;
---
RESET

ALTER TABLE people ALTER COLUMN company TYPE TEXT;
---
0A000 cannot alter type of a column used in a policy definition
detail: policy added on table docs depends on column "company"

ALTER TABLE people DROP COLUMN company;
---
2BP01 cannot drop column company of table people because other objects depend on it
detail: policy added on table docs depends on column company of table people
policy left_alone on table docs depends on column company of table people
policy own on table docs depends on column company of table people
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP TABLE people;
---
2BP01 cannot drop table people because other objects depend on it
detail: policy added on table docs depends on table people
policy few on table docs depends on table people
policy left_alone on table docs depends on table people
policy own on table docs depends on table people
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP TABLE people CASCADE;
---
notice: 00000 drop cascades to 4 other objects
DETAIL:  drop cascades to policy added on table docs
drop cascades to policy few on table docs
drop cascades to policy left_alone on table docs
drop cascades to policy own on table docs
DROP TABLE

SELECT policyname FROM pg_policies ORDER BY 1;
---
policyname
SELECT 0
