CREATE TABLE docs (id int PRIMARY KEY, tenant int, body text); CREATE TABLE staff (name text, tenant int, level int);
INSERT INTO docs VALUES (1, 1, 'a'), (2, 1, 'b'), (3, 2, 'c'); INSERT INTO staff VALUES ('ann', 1, 1), ('ann', 2, 5);
CREATE ROLE ann LOGIN; GRANT ALL ON docs, staff TO ann; ALTER TABLE docs ENABLE ROW LEVEL SECURITY;
---
CREATE TABLE
CREATE TABLE
INSERT 0 3
INSERT 0 2
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
GRANT
ALTER TABLE

CREATE POLICY p ON docs USING (id <= (SELECT max(level) FROM staff WHERE staff.tenant = docs.tenant AND name = current_user));
---
CREATE POLICY

# The policy follows new names, also if another table gets the old one.
ALTER TABLE docs RENAME TO papers; ALTER TABLE papers RENAME tenant TO owner; ALTER TABLE staff RENAME TO docs; SELECT qual FROM pg_policies;
---
ALTER TABLE
ALTER TABLE
ALTER TABLE
qual
(id <= ( SELECT max(docs.level) AS max
   FROM docs
  WHERE ((docs.tenant = papers.owner) AND (docs.name = CURRENT_USER))))
SELECT 1

ALTER TABLE papers DROP owner;
---
2BP01 cannot drop column owner of table papers because other objects depend on it
detail: policy p on table papers depends on column owner of table papers
hint: Use DROP ... CASCADE to drop the dependent objects too.

-- session ann
SELECT id FROM papers WHERE 1 / (id - 2) < 5 ORDER BY id;
---
id
1
3
SELECT 2

-- session ann
INSERT INTO papers VALUES (5, 2, 'e');
---
INSERT 0 1

-- session ann
UPDATE papers SET owner = 1 WHERE id = 5;
---
42501 new row violates row-level security policy for table "papers"

CREATE POLICY r ON papers USING (EXISTS (SELECT FROM papers x WHERE x.id < papers.id)); ALTER TABLE papers RENAME TO x;
SELECT qual FROM pg_policies WHERE policyname = 'r';
---
CREATE POLICY
ALTER TABLE
qual
(EXISTS ( SELECT 1
   FROM x x_1
  WHERE (x_1.id < x.id)))
SELECT 1

CREATE POLICY s ON x USING (EXISTS (SELECT FROM docs WHERE name < x::text));
---
0A000 a sub-query of a policy cannot use a whole row of its table
hint: Name the columns.
