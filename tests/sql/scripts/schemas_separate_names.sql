# A schema is a name space of tables and sequences.  Every database has `public`.

CREATE SCHEMA sales; CREATE SCHEMA IF NOT EXISTS sales; CREATE SCHEMA AUTHORIZATION CURRENT_USER;
---
CREATE SCHEMA
notice: 42P06 schema "sales" already exists, skipping
CREATE SCHEMA
CREATE SCHEMA

CREATE SCHEMA sales;
---
42P06 schema "sales" already exists

CREATE SCHEMA public;
---
42P06 schema "public" already exists

CREATE SCHEMA pg_mine;
---
42939 unacceptable schema name "pg_mine"
detail: The prefix "pg_" is reserved for system schemas.

CREATE SCHEMA other AUTHORIZATION nobody;
---
42704 role "nobody" does not exist
hint: There are no roles yet. CREATE ROLE makes one; for dumps of PostgreSQL, there is pg_dump --no-owner --no-privileges.

CREATE TABLE sales.t (id SERIAL PRIMARY KEY, w TEXT); CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE sales.t (id INT);
---
42P07 relation "t" already exists

INSERT INTO sales.t (w) VALUES ('a'), ('b') RETURNING sales.t.id; INSERT INTO t VALUES (2);
---
id
1
2
INSERT 0 2
INSERT 0 1

SELECT sales.t.w, public.t.id FROM sales.t JOIN public.t ON sales.t.id = public.t.id;
---
w | id
b | 2
SELECT 1

UPDATE sales.t SET w = 'c' WHERE sales.t.id = 2; DELETE FROM sales.t WHERE id = 1; SELECT * FROM defaultdb.sales.t;
---
UPDATE 1
DELETE 1
id | w
2 | c
SELECT 1

SELECT * FROM nosuch.t;
---
42P01 relation "nosuch.t" does not exist
hint: did you mean "public.t"?

CREATE TABLE nosuch.t (id INT);
---
3F000 schema "nosuch" does not exist

DROP TABLE nosuch.t;
---
3F000 schema "nosuch" does not exist

DROP TABLE IF EXISTS nosuch.t, sales.nosuch;
---
notice: 00000 schema "nosuch" does not exist, skipping
notice: 00000 table "nosuch" does not exist, skipping
DROP TABLE

# search_path decides where names without a schema are looked for, and where new objects are created.

SET search_path = sales, public; SHOW search_path; SELECT current_schema, current_schemas(false); SELECT * FROM t;
---
SET
search_path
sales, public
SHOW
current_schema | current_schemas
sales | {sales,public}
SELECT 1
id | w
2 | c
SELECT 1

CREATE TABLE u (id INT PRIMARY KEY); CREATE SEQUENCE s; SELECT nextval('s'), nextval('sales.s'); SHOW TABLES;
---
CREATE TABLE
CREATE SEQUENCE
nextval | nextval
1 | 2
SELECT 1
schema_name | table_name
public | t
sales | t
sales | u
SHOW

SET search_path = nosuch; SELECT current_schema IS NULL; CREATE TABLE v (id INT);
---
3F000 no schema has been selected to create in
hint: Set search_path, or name a schema.

SELECT * FROM u;
---
42P01 relation "u" does not exist
hint: did you mean "sales.u"?

SET search_path TO 'a, b', "$user"; SHOW search_path; SELECT current_schemas(true);
---
SET
search_path
"a, b", "$user"
SHOW
current_schemas
{pg_catalog,root}
SELECT 1

SET search_path TO a,,b;
---
42601 syntax error at or near ","

RESET search_path; SHOW search_path;
---
RESET
search_path
public
SHOW

# A renamed schema keeps its tables.  DROP needs CASCADE if anything is in it.

BEGIN; ALTER SCHEMA sales RENAME TO trade; SELECT * FROM trade.t; ROLLBACK; ALTER SCHEMA sales RENAME TO public;
---
42P06 schema "public" already exists

ALTER SCHEMA sales RENAME TO "Trade"; SELECT * FROM "Trade".t; SHOW SCHEMAS;
---
ALTER SCHEMA
id | w
2 | c
SELECT 1
schema_name
Trade
public
root
system
SHOW

DROP SCHEMA "Trade";
---
2BP01 cannot drop schema "Trade" because other objects depend on it
detail: table "Trade".t depends on schema "Trade"
table "Trade".u depends on schema "Trade"
sequence "Trade".s depends on schema "Trade"
hint: Use DROP ... CASCADE to drop the dependent objects too.

BEGIN; DROP SCHEMA "Trade" CASCADE; SHOW TABLES; ROLLBACK; DROP SCHEMA "Trade", root CASCADE; SHOW TABLES;
---
BEGIN
notice: 00000 drop cascades to 3 other objects
DETAIL:  drop cascades to table "Trade".t
drop cascades to table "Trade".u
drop cascades to sequence "Trade".s
DROP SCHEMA
schema_name | table_name
public | t
SHOW
ROLLBACK
notice: 00000 drop cascades to 3 other objects
DETAIL:  drop cascades to table "Trade".t
drop cascades to table "Trade".u
drop cascades to sequence "Trade".s
DROP SCHEMA
schema_name | table_name
public | t
SHOW

DROP SCHEMA "Trade";
---
3F000 schema "Trade" does not exist

DROP SCHEMA IF EXISTS "Trade"; SHOW SEQUENCES;
---
notice: 00000 schema "Trade" does not exist, skipping
DROP SCHEMA
sequence_name | create_statement | last_value | is_called | owner_table | owner_column
SHOW

ALTER SCHEMA public RENAME TO other;
---
0A000 schema "public" cannot be renamed
hint: Create the other schema, and move the objects with ALTER ... SET SCHEMA.

CREATE TABLE system.t (id INT);
---
42501 schema "system" has virtual tables only: nothing can be made or changed in it
hint: Use schema "public".

# Without a path, plans of earlier statements stay valid after other tables have changed.

SET search_path = ''; CREATE TABLE public.without_path (a INT); SELECT a + 1 FROM public.without_path; CREATE TABLE public.another (a INT); SELECT a + 1 FROM public.without_path;
---
SET
CREATE TABLE
?column?
SELECT 0
CREATE TABLE
?column?
SELECT 0

# The hidden sequences of both tables have the same name.
CREATE SCHEMA live; CREATE SCHEMA staged; CREATE TABLE live.log (n int); CREATE TABLE staged.log (n int); INSERT INTO staged.log VALUES (1);
ALTER TABLE live.log RENAME TO old_log; ALTER TABLE staged.log SET SCHEMA live;
DROP TABLE live.old_log; INSERT INTO live.log VALUES (2); SELECT n FROM live.log ORDER BY n;
---
CREATE SCHEMA
CREATE SCHEMA
CREATE TABLE
CREATE TABLE
INSERT 0 1
ALTER TABLE
ALTER TABLE
DROP TABLE
INSERT 0 1
n
1
2
SELECT 2
