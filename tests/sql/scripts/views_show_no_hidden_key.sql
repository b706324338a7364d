# A table without a primary key has a hidden one.  An outer join reads it to tell whether a whole row is NULL, but no view shows it.
CREATE TABLE owner (id int);
---
CREATE TABLE

CREATE TABLE note (id int NOT NULL, body text);
---
CREATE TABLE

INSERT INTO owner VALUES (1), (2);
---
INSERT 0 2

INSERT INTO note VALUES (1, 'x');
---
INSERT 0 1

CREATE VIEW notes AS SELECT o.id, jsonb_agg(n) AS notes FROM owner o LEFT JOIN note n ON n.id = o.id GROUP BY o.id;
---
CREATE VIEW

CREATE VIEW whole AS SELECT o.id, n::text AS shown, row_to_json(n) AS document FROM owner o LEFT JOIN note n ON n.id = o.id;
---
CREATE VIEW

SELECT * FROM notes ORDER BY id;
---
id | notes
1 | [{"id": 1, "body": "x"}]
2 | [null]
SELECT 2

SELECT * FROM whole ORDER BY id;
---
id | shown | document
1 | (1,x) | {"id":1,"body":"x"}
2 | NULL | NULL
SELECT 2

# pg_dump adds the key after the views.
ALTER TABLE note ADD PRIMARY KEY (id);
---
ALTER TABLE

SELECT * FROM whole ORDER BY id;
---
id | shown | document
1 | (1,x) | {"id":1,"body":"x"}
2 | NULL | NULL
SELECT 2

ALTER TABLE note DROP CONSTRAINT note_pkey;
---
ALTER TABLE

SELECT * FROM notes ORDER BY id;
---
id | notes
1 | [{"id": 1, "body": "x"}]
2 | [null]
SELECT 2

# Rights on all columns suffice for a whole row.
CREATE ROLE al;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

GRANT SELECT (id, body) ON note TO al;
---
GRANT

GRANT SELECT ON owner TO al;
---
GRANT

SET ROLE al;
---
SET

SELECT n::text FROM owner o LEFT JOIN note n ON n.id = o.id ORDER BY o.id;
---
n
(1,x)
NULL
SELECT 2

RESET ROLE;
---
RESET
