CREATE ROLE ann; CREATE TABLE secrets (id int PRIMARY KEY, s text, who text); CREATE TABLE open (id int PRIMARY KEY); INSERT INTO secrets VALUES (1, '1', 'root'), (2, 'secret', 'ann'); INSERT INTO open VALUES (1);
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE TABLE
CREATE TABLE
INSERT 0 2
INSERT 0 1

CREATE VIEW barred WITH (security_barrier) AS SELECT secrets.* FROM secrets JOIN open USING (id); CREATE VIEW invoked WITH (security_invoker = true) AS SELECT * FROM secrets; CREATE VIEW above AS SELECT * FROM invoked; GRANT SELECT ON barred, invoked, above TO ann;
---
CREATE VIEW
CREATE VIEW
CREATE VIEW
GRANT

CREATE VIEW v WITH (fillfactor = 50) AS SELECT 1;
---
22023 unrecognized parameter "fillfactor"

CREATE VIEW v WITH (security_invoker = 3) AS SELECT 1;
---
22023 invalid value for boolean option "security_invoker": 3

# No condition that could fail sees a row that a barrier hides.

SET ROLE ann; SELECT * FROM barred WHERE s::int = 1; SELECT count(*) FROM (SELECT * FROM barred) b WHERE 1 / (2 - id) = 1 AND id < 5;
---
SET
id | s | who
1 | 1 | root
SELECT 1
count
1
SELECT 1

# With security_invoker, the user's rights and policies hold, also below another view.

SELECT * FROM invoked;
---
42501 permission denied for table secrets

SELECT * FROM above;
---
42501 permission denied for table secrets

RESET ROLE; GRANT SELECT ON secrets TO ann; ALTER TABLE secrets ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON secrets USING (who = current_user); SET ROLE ann; SELECT * FROM above;
---
RESET
GRANT
ALTER TABLE
CREATE POLICY
SET
id | s | who
2 | secret | ann
SELECT 1

RESET ROLE; ALTER VIEW invoked RESET (security_invoker); ALTER VIEW invoked SET (security_barrier = on); SET ROLE ann; SELECT * FROM invoked ORDER BY id;
---
RESET
ALTER VIEW
ALTER VIEW
SET
id | s | who
1 | 1 | root
2 | secret | ann
SELECT 2

RESET ROLE; SELECT reloptions FROM pg_class WHERE relname = 'invoked';
---
RESET
reloptions
{security_barrier=on}
SELECT 1

SHOW CREATE TABLE invoked;
---
table_name | create_statement
invoked | CREATE VIEW invoked (id, s, who) WITH (security_barrier='on') AS SELECT secrets.id, secrets.s, secrets.who FROM public.secrets
SHOW

# A policy reads a view with the rights of the view's owner.

CREATE VIEW opened AS SELECT id FROM open; GRANT SELECT ON opened TO ann; ALTER POLICY own ON secrets USING (EXISTS (SELECT FROM opened WHERE opened.id = secrets.id)); SET ROLE ann; SELECT * FROM secrets;
---
CREATE VIEW
GRANT
ALTER POLICY
SET
id | s | who
1 | 1 | root
SELECT 1

RESET ROLE; DROP VIEW opened;
---
2BP01 cannot drop view opened because other objects depend on it
detail: policy own on table secrets depends on view opened
hint: Use DROP ... CASCADE to drop the dependent objects too.
