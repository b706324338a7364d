# Functions and procedures are objects of the catalogue: shown, replaced, altered, depended on, granted, dumped and dropped.
CREATE ROLE ann;
CREATE SCHEMA shop;
CREATE TYPE shop.mood AS ENUM ('calm', 'glad');
CREATE TYPE pair AS (a int, m shop.mood);
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE SCHEMA
CREATE TYPE
CREATE TYPE

CREATE TABLE items (id int PRIMARY KEY, price int, m shop.mood, p pair); INSERT INTO items VALUES (1, 10, 'calm', NULL);
---
CREATE TABLE
INSERT 0 1

CREATE FUNCTION gross(price int, rate int DEFAULT 2) RETURNS int LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE COST 5 AS 'SELECT price * rate';
---
CREATE FUNCTION

CREATE FUNCTION shop.of_mood(m shop.mood, VARIADIC ids int[] DEFAULT '{}') RETURNS SETOF items LANGUAGE sql STABLE SECURITY DEFINER ROWS 7
    SET search_path = shop, public SET timezone = 'UTC' AS $$SELECT * FROM items WHERE items.m = $1$$;
---
CREATE FUNCTION

CREATE FUNCTION parts(x pair, OUT a int, INOUT b text) LANGUAGE plpgsql AS 'BEGIN a := x.a; END';
CREATE FUNCTION listed() RETURNS TABLE (id int, "Name" varchar(3)) LANGUAGE sql AS 'SELECT 1, ''a''';
---
CREATE FUNCTION
CREATE FUNCTION

CREATE PROCEDURE add_item(n int, OUT total bigint) LANGUAGE sql AS 'SELECT count(*) FROM items';
---
CREATE PROCEDURE

SELECT oid::regprocedure, oid::regproc, prokind, provolatile, proretset, prorows, pronargs, pronargdefaults, prorettype::regtype, proargmodes, proargnames, provariadic::regtype, proconfig, proacl
    FROM pg_proc WHERE oid >= 16384 ORDER BY proname;
---
oid | oid | prokind | provolatile | proretset | prorows | pronargs | pronargdefaults | prorettype | proargmodes | proargnames | provariadic | proconfig | proacl
add_item(integer) | add_item | p | v | f | 0 | 1 | 0 | record | {i,o} | {n,total} | - | NULL | NULL
gross(integer,integer) | gross | f | i | f | 0 | 2 | 1 | integer | NULL | {price,rate} | - | NULL | NULL
listed() | listed | f | v | t | 1000 | 0 | 0 | record | {t,t} | {id,Name} | - | NULL | NULL
shop.of_mood(shop.mood,integer[]) | shop.of_mood | f | s | t | 7 | 2 | 1 | items | {i,v} | {m,ids} | integer | {"search_path=shop, public",TimeZone=UTC} | NULL
parts(pair,text) | parts | f | v | f | 0 | 2 | 0 | record | {i,o,b} | {x,a,b} | - | NULL | NULL
SELECT 5

SELECT pg_get_function_arguments(oid) AS a, pg_get_function_identity_arguments(oid) AS i, pg_get_function_result(oid) AS r, pg_function_is_visible(oid) AS v
    FROM pg_proc WHERE oid >= 16384 ORDER BY proname;
---
a | i | r | v
IN n integer, OUT total bigint | IN n integer, OUT total bigint | NULL | t
price integer, rate integer DEFAULT 2 | price integer, rate integer | integer | t
 |  | TABLE(id integer, "Name" character varying) | t
m shop.mood, VARIADIC ids integer[] DEFAULT '{}'::integer[] | m shop.mood, VARIADIC ids integer[] | SETOF items | f
x pair, OUT a integer, INOUT b text | x pair, OUT a integer, INOUT b text | record | t
SELECT 5

SELECT pg_get_functiondef('gross'::regproc) || pg_get_functiondef('shop.of_mood(shop.mood, int[])'::regprocedure) || rtrim(pg_get_functiondef('add_item'::regproc), E'\n') AS d;
---
d
CREATE OR REPLACE FUNCTION public.gross(price integer, rate integer DEFAULT 2)
 RETURNS integer
 LANGUAGE sql
 IMMUTABLE PARALLEL SAFE STRICT COST 5
AS $function$SELECT price * rate$function$
CREATE OR REPLACE FUNCTION shop.of_mood(m shop.mood, VARIADIC ids integer[] DEFAULT '{}'::integer[])
 RETURNS SETOF items
 LANGUAGE sql
 STABLE SECURITY DEFINER ROWS 7
 SET search_path TO 'shop', 'public'
 SET "TimeZone" TO 'UTC'
AS $function$SELECT * FROM items WHERE items.m = $1$function$
CREATE OR REPLACE PROCEDURE public.add_item(IN n integer, OUT total bigint)
 LANGUAGE sql
AS $procedure$SELECT count(*) FROM items$procedure$
SELECT 1

SELECT routine_name, routine_type, data_type, type_udt_name, external_language, is_deterministic, security_type
    FROM information_schema.routines WHERE routine_schema IN ('public', 'shop') ORDER BY 1;
---
routine_name | routine_type | data_type | type_udt_name | external_language | is_deterministic | security_type
add_item | PROCEDURE | NULL | NULL | SQL | NO | INVOKER
gross | FUNCTION | integer | int4 | SQL | YES | INVOKER
listed | FUNCTION | record | record | SQL | NO | INVOKER
of_mood | FUNCTION | USER-DEFINED | items | SQL | NO | DEFINER
parts | FUNCTION | record | record | PLPGSQL | NO | INVOKER
SELECT 5

SELECT ordinal_position, parameter_mode, parameter_name, data_type, udt_name, parameter_default
    FROM information_schema.parameters WHERE specific_name LIKE 'of_mood%' OR specific_name LIKE 'parts%' ORDER BY specific_name, 1;
---
ordinal_position | parameter_mode | parameter_name | data_type | udt_name | parameter_default
1 | IN | m | USER-DEFINED | mood | NULL
2 | IN | ids | ARRAY | _int4 | '{}'::integer[]
1 | IN | x | USER-DEFINED | pair | NULL
2 | OUT | a | integer | int4 | NULL
3 | INOUT | b | text | text | NULL
SELECT 5

SELECT to_regprocedure('gross(int)'), to_regprocedure('gross(int4, integer)'), 'lower(text)'::regprocedure;
---
to_regprocedure | to_regprocedure | regprocedure
NULL | gross(integer,integer) | lower(text)
SELECT 1

SELECT 'gross'::regprocedure;
---
22P02 expected a left parenthesis

# OR REPLACE keeps all that callers rely on.
CREATE FUNCTION gross(int, int) RETURNS int LANGUAGE sql AS 'SELECT 1';
---
42723 function "gross" already exists with same argument types

CREATE OR REPLACE FUNCTION gross(price int, rate int DEFAULT 2) RETURNS text LANGUAGE sql AS 'SELECT 1';
---
42P13 cannot change return type of existing function
hint: Use DROP FUNCTION gross(integer,integer) first.

CREATE OR REPLACE FUNCTION gross(net int, rate int DEFAULT 2) RETURNS int LANGUAGE sql AS 'SELECT 1';
---
42P13 cannot change name of input parameter "price"
hint: Use DROP FUNCTION gross(integer,integer) first.

CREATE OR REPLACE FUNCTION gross(price int, rate int) RETURNS int LANGUAGE sql AS 'SELECT 1';
---
42P13 cannot remove parameter defaults from existing function
hint: Use DROP FUNCTION gross(integer,integer) first.

CREATE OR REPLACE PROCEDURE gross(price int, rate int) LANGUAGE sql AS 'SELECT 1';
---
42809 cannot change routine kind
detail: "gross" is a function.

# Arguments, result and options must fit together.
CREATE FUNCTION f(int) RETURNS anyelement LANGUAGE sql AS 'SELECT 1';
---
42P13 cannot determine result data type
detail: A result of type anyelement requires at least one input of type anyelement, anyarray, anynonarray, anyenum, anyrange, or anymultirange.

CREATE FUNCTION f(a int DEFAULT 1, b int) RETURNS int LANGUAGE sql AS 'SELECT 1';
---
42P13 input parameters after one with a default value must also have defaults

CREATE FUNCTION f(a int DEFAULT true) RETURNS int LANGUAGE sql AS 'SELECT 1';
---
42804 argument of DEFAULT must be type integer, not type boolean

CREATE FUNCTION f(OUT a int, OUT b int) RETURNS int LANGUAGE sql AS 'SELECT 1';
---
42P13 function result type must be record because of OUT parameters

CREATE FUNCTION f() RETURNS int LANGUAGE sql STABLE VOLATILE AS 'SELECT 1';
---
42601 conflicting or redundant options

CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT a FROM nowhere';
---
42P01 relation "nowhere" does not exist

SET check_function_bodies = off;
CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT a FROM nowhere'; RESET check_function_bodies;
CREATE FUNCTION f(int) RETURNS int RETURN $1;
---
SET
CREATE FUNCTION
RESET
CREATE FUNCTION

DROP FUNCTION f;
---
42725 function name "f" is not unique
hint: Specify the argument list to select the function unambiguously.

DROP PROCEDURE f(int);
---
42809 f(integer) is not a procedure

DROP FUNCTION IF EXISTS f(text), nowhere.f(), f(nothing);
DROP ROUTINE f(), f(int);
---
notice: 00000 function f(text) does not exist, skipping
notice: 00000 schema "nowhere" does not exist, skipping
notice: 00000 type "nothing" does not exist, skipping
DROP FUNCTION
DROP ROUTINE

# The statements are transactional.
BEGIN;
ALTER FUNCTION gross RENAME TO net;
DROP PROCEDURE add_item(int, bigint);
SELECT net(2); ROLLBACK;
SELECT gross(3);
---
BEGIN
ALTER FUNCTION
DROP PROCEDURE
net
4
SELECT 1
ROLLBACK
gross
6
SELECT 1

ALTER FUNCTION listed() SET SCHEMA shop;
ALTER ROUTINE shop.listed STABLE COST 3 SET work_mem = '8MB';
ALTER FUNCTION shop.listed RESET ALL; COMMENT ON FUNCTION shop.listed IS 'all';
SELECT obj_description(oid, 'pg_proc'), provolatile, procost, proconfig
    FROM pg_proc WHERE proname = 'listed';
---
ALTER FUNCTION
ALTER ROUTINE
ALTER FUNCTION
COMMENT
obj_description | provolatile | procost | proconfig
all | s | 3 | NULL
SELECT 1

# A routine follows the changes of its types.
ALTER TABLE items ADD note text DEFAULT 'x';
ALTER TYPE shop.mood RENAME TO feeling;
SELECT * FROM shop.of_mood('calm');
SELECT 'shop.of_mood'::regproc::regprocedure;
---
ALTER TABLE
ALTER TYPE
id | price | m | p | note
1 | 10 | calm | NULL | x
SELECT 1
regprocedure
shop.of_mood(shop.feeling,integer[])
SELECT 1

# A standard body means the same under every search_path, and keeps what it names.
CREATE SEQUENCE numbers;
CREATE FUNCTION total(OUT s bigint, OUT n bigint) BEGIN ATOMIC SELECT CASE WHEN true THEN 1 END;
SELECT sum(gross(price)), nextval('numbers') FROM items WHERE m = 'calm'::shop.feeling; END;
---
CREATE SEQUENCE
CREATE FUNCTION

SET search_path = shop;
SELECT * FROM public.total(); RESET search_path;
SELECT pg_get_function_sqlbody('total'::regproc);
---
SET
s | n
20 | 1
SELECT 1
RESET
pg_get_function_sqlbody
BEGIN ATOMIC
 SELECT
         CASE
             WHEN true THEN 1
             ELSE NULL::integer
         END AS "case";
 SELECT sum(gross(items.price)) AS sum,
     nextval('numbers'::regclass) AS nextval
    FROM items
   WHERE (items.m = 'calm'::shop.feeling);
END
SELECT 1

SELECT table_name, column_name
    FROM information_schema.routine_column_usage ORDER BY 2;
---
table_name | column_name
items | m
items | price
SELECT 2

ALTER TABLE items DROP price;
---
2BP01 cannot drop column price of table items because other objects depend on it
detail: function total() depends on column price of table items
hint: Use DROP ... CASCADE to drop the dependent objects too.

# The parts of tables depend on the functions that they call.
CREATE TABLE uses (a int DEFAULT gross(1) CHECK (gross(a) < 100), b int GENERATED ALWAYS AS (gross(a)) STORED, c int);
CREATE INDEX by_gross ON uses (gross(c));
CREATE INDEX by_b ON uses (b);
CREATE VIEW v AS SELECT gross(c) FROM uses;
CREATE POLICY p ON uses USING (gross(c) > 0); INSERT INTO uses (c) VALUES (5);
---
CREATE TABLE
CREATE INDEX
CREATE INDEX
CREATE VIEW
CREATE POLICY
INSERT 0 1

DROP FUNCTION gross;
---
2BP01 cannot drop function gross(integer,integer) because other objects depend on it
detail: function total() depends on function gross(integer,integer)
default value for column a of table uses depends on function gross(integer,integer)
column b of table uses depends on function gross(integer,integer)
constraint uses_a_check on table uses depends on function gross(integer,integer)
index by_gross depends on function gross(integer,integer)
policy p on table uses depends on function gross(integer,integer)
view v depends on function gross(integer,integer)
hint: Use DROP ... CASCADE to drop the dependent objects too.

SELECT classid::regclass, refclassid::regclass, deptype, count(*) FROM pg_depend WHERE 'pg_proc'::regclass IN (classid, refclassid) AND objid >= 16384 GROUP BY 1, 2, 3 ORDER BY classid::regclass::text, refclassid::regclass::text, 3;
---
classid | refclassid | deptype | count
pg_attrdef | pg_proc | n | 2
pg_class | pg_proc | n | 1
pg_constraint | pg_proc | n | 1
pg_policy | pg_proc | n | 1
pg_proc | pg_class | n | 3
pg_proc | pg_language | n | 1
pg_proc | pg_namespace | n | 6
pg_proc | pg_proc | n | 1
pg_proc | pg_type | n | 4
pg_rewrite | pg_proc | n | 1
SELECT 10

# PUBLIC may execute a routine and use a type until that is revoked.
REVOKE ALL ON ALL FUNCTIONS IN SCHEMA public FROM PUBLIC;
GRANT EXECUTE ON FUNCTION parts TO ann WITH GRANT OPTION;
SELECT proname, proacl, has_function_privilege('ann', oid, 'EXECUTE')
    FROM pg_proc WHERE oid >= 16384 ORDER BY 1;
---
REVOKE
GRANT
proname | proacl | has_function_privilege
add_item | NULL | t
gross | {root=X/root} | f
listed | NULL | t
of_mood | NULL | t
parts | {root=X/root,ann=X*/root} | t
total | {root=X/root} | f
SELECT 6

ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC;
ALTER DEFAULT PRIVILEGES IN SCHEMA shop GRANT EXECUTE ON ROUTINES TO ann;
CREATE FUNCTION shop.one() RETURNS int RETURN 1;
SELECT proacl
    FROM pg_proc WHERE proname = 'one';
SELECT defaclobjtype, defaclacl FROM pg_default_acl ORDER BY defaclnamespace;
---
ALTER DEFAULT PRIVILEGES
ALTER DEFAULT PRIVILEGES
CREATE FUNCTION
proacl
{root=X/root,ann=X/root}
SELECT 1
defaclobjtype | defaclacl
f | {root=X/root}
f | {ann=X/root}
SELECT 2

REVOKE USAGE ON TYPE pair, shop.feeling FROM PUBLIC;
GRANT CREATE, USAGE ON SCHEMA public, shop TO ann;
SELECT typacl, has_type_privilege('ann', oid, 'USAGE') FROM pg_type WHERE typname IN ('pair', 'feeling');
---
REVOKE
GRANT
typacl | has_type_privilege
{root=U/root} | f
{root=U/root} | f
SELECT 2

SET ROLE ann;
CREATE TABLE hers (a int);
CREATE FUNCTION own() RETURNS int RETURN 1;
---
SET
CREATE TABLE
CREATE FUNCTION

SELECT gross(1);
---
42501 permission denied for function gross

ALTER TABLE hers ADD p pair;
---
42501 permission denied for type pair

CREATE FUNCTION f(shop.feeling[]) RETURNS int RETURN 1;
---
42501 permission denied for type feeling

ALTER FUNCTION gross STABLE;
---
42501 must be owner of function gross

DROP FUNCTION parts;
---
42501 must be owner of function parts

ALTER FUNCTION own LEAKPROOF;
---
42501 only superuser can define a leakproof function

RESET ROLE; SHOW CREATE DATABASE;
---
RESET
object_type | schema_name | object_name | create_statement
setting | public | NULL | SET check_function_bodies = off
schema | shop | shop | CREATE SCHEMA shop
type | shop | feeling | CREATE TYPE shop.feeling AS ENUM ('calm', 'glad')
type | public | pair | CREATE TYPE pair AS (a integer, m shop.feeling)
routine | public | add_item | CREATE PROCEDURE public.add_item(IN n integer, OUT total bigint)
 LANGUAGE sql
AS $procedure$SELECT count(*) FROM items$procedure$
routine | public | gross | CREATE FUNCTION public.gross(price integer, rate integer DEFAULT 2)
 RETURNS integer
 LANGUAGE sql
 IMMUTABLE PARALLEL SAFE STRICT COST 5
AS $function$SELECT price * rate$function$
routine | public | own | CREATE FUNCTION public.own()
 RETURNS integer
 LANGUAGE sql
RETURN 1
routine | public | parts | CREATE FUNCTION public.parts(x public.pair, OUT a integer, INOUT b text)
 RETURNS record
 LANGUAGE plpgsql
AS $function$BEGIN a := x.a; END$function$
routine | shop | listed | CREATE FUNCTION shop.listed()
 RETURNS TABLE(id integer, "Name" character varying)
 LANGUAGE sql
 STABLE COST 3
AS $function$SELECT 1, 'a'$function$
routine | shop | one | CREATE FUNCTION shop.one()
 RETURNS integer
 LANGUAGE sql
RETURN 1
sequence | public | numbers | CREATE SEQUENCE numbers
table | public | hers | CREATE TABLE hers (
    a integer
)
table | public | items | CREATE TABLE items (
    id integer NOT NULL,
    price integer,
    m shop.feeling,
    p pair,
    note text DEFAULT 'x'::text,
    CONSTRAINT items_pkey PRIMARY KEY (id)
)
table | public | uses | CREATE TABLE uses (
    a integer,
    b integer GENERATED ALWAYS AS (public.gross(a)) STORED,
    c integer
);
CREATE INDEX by_gross ON uses ((public.gross(c)));
CREATE INDEX by_b ON uses (b)
position | public | numbers | SELECT setval('numbers', 1, true)
routine | public | total | CREATE FUNCTION public.total(OUT s bigint, OUT n bigint)
 RETURNS record
 LANGUAGE sql
BEGIN ATOMIC
 SELECT
         CASE
             WHEN true THEN 1
             ELSE NULL::integer
         END AS "case";
 SELECT sum(public.gross(items.price)) AS sum,
     nextval('public.numbers'::regclass) AS nextval
    FROM public.items
   WHERE (items.m = 'calm'::shop.feeling);
END
routine | shop | of_mood | CREATE FUNCTION shop.of_mood(m shop.feeling, VARIADIC ids integer[] DEFAULT '{}'::integer[])
 RETURNS SETOF public.items
 LANGUAGE sql
 STABLE SECURITY DEFINER ROWS 7
 SET search_path TO 'shop', 'public'
 SET "TimeZone" TO 'UTC'
AS $function$SELECT * FROM items WHERE items.m = $1$function$
view | public | v | CREATE VIEW v (gross) AS SELECT public.gross(uses.c) FROM public.uses
default | public | uses | ALTER TABLE uses ALTER a SET DEFAULT public.gross(1)
constraint | public | uses | ALTER TABLE uses ADD CONSTRAINT uses_a_check CHECK (public.gross(a) < 100) NOT VALID
comment | shop | listed | COMMENT ON FUNCTION shop.listed() IS 'all'
policy | public | uses | CREATE POLICY p ON uses FOR ALL TO PUBLIC USING (public.gross(c) > 0)
rights | public | NULL | REVOKE ALL ON SCHEMA public FROM PUBLIC
rights | public | NULL | GRANT USAGE ON SCHEMA public TO PUBLIC
rights | public | NULL | GRANT USAGE, CREATE ON SCHEMA public TO ann
rights | shop | NULL | GRANT USAGE, CREATE ON SCHEMA shop TO ann
rights | shop | NULL | REVOKE ALL ON TYPE shop.feeling FROM PUBLIC
rights | public | NULL | REVOKE ALL ON TYPE pair FROM PUBLIC
rights | public | NULL | REVOKE ALL ON FUNCTION public.gross(integer,integer) FROM PUBLIC
rights | public | NULL | ALTER FUNCTION public.own() OWNER TO ann
rights | public | NULL | REVOKE ALL ON FUNCTION public.parts(public.pair,text) FROM PUBLIC
rights | public | NULL | GRANT EXECUTE ON FUNCTION public.parts(public.pair,text) TO ann WITH GRANT OPTION
rights | public | NULL | REVOKE ALL ON FUNCTION public.total() FROM PUBLIC
rights | shop | NULL | REVOKE ALL ON FUNCTION shop.one() FROM PUBLIC
rights | shop | NULL | GRANT EXECUTE ON FUNCTION shop.one() TO ann
rights | public | NULL | ALTER TABLE hers OWNER TO ann
rights | public | NULL | ALTER DEFAULT PRIVILEGES FOR ROLE root REVOKE ALL ON ROUTINES FROM PUBLIC
rights | shop | NULL | ALTER DEFAULT PRIVILEGES FOR ROLE root IN SCHEMA shop GRANT EXECUTE ON ROUTINES TO ann
validation | public | uses | ALTER TABLE uses VALIDATE CONSTRAINT uses_a_check
SHOW

SHOW CREATE FUNCTION parts; SHOW CREATE TYPE pair;
---
object_name | create_statement
parts | CREATE FUNCTION public.parts(x public.pair, OUT a integer, INOUT b text)
 RETURNS record
 LANGUAGE plpgsql
AS $function$BEGIN a := x.a; END$function$
SHOW
object_name | create_statement
pair | CREATE TYPE pair AS (a integer, m shop.feeling)
SHOW

DROP ROLE ann;
---
2BP01 role "ann" cannot be dropped because some objects depend on it
detail: privileges for schema public in database defaultdb
privileges for schema shop in database defaultdb
owner of function own() in database defaultdb
privileges for function parts(pair,text) in database defaultdb
privileges for function shop.one() in database defaultdb
owner of table hers in database defaultdb
owner of sequence hers_rowid_seq in database defaultdb
hint: REASSIGN OWNED BY and DROP OWNED BY "ann" remove the dependencies, in each database.

# CASCADE reaches columns and indexes.
DROP FUNCTION gross CASCADE; INSERT INTO uses (a) VALUES (1000);
SELECT * FROM uses ORDER BY a;
---
notice: 00000 drop cascades to 7 other objects
DETAIL:  drop cascades to function total()
drop cascades to default value for column a of table uses
drop cascades to column b of table uses
drop cascades to constraint uses_a_check on table uses
drop cascades to index by_gross
drop cascades to policy p on table uses
drop cascades to view v
DROP FUNCTION
INSERT 0 1
a | c
2 | 5
1000 | NULL
SELECT 2

DROP TYPE shop.feeling;
---
2BP01 cannot drop type shop.feeling because other objects depend on it
detail: column m of composite type pair depends on type shop.feeling
column m of table items depends on type shop.feeling
function shop.of_mood(shop.feeling,integer[]) depends on type shop.feeling
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP OWNED BY ann;
DROP ROLE ann;
DROP TYPE pair CASCADE;
DROP SCHEMA shop CASCADE;
SELECT * FROM items;
SELECT proname
    FROM pg_proc WHERE oid >= 16384;
---
DROP OWNED
DROP ROLE
notice: 00000 drop cascades to 2 other objects
DETAIL:  drop cascades to column p of table items
drop cascades to function parts(pair,text)
DROP TYPE
notice: 00000 drop cascades to 5 other objects
DETAIL:  drop cascades to type shop.feeling
drop cascades to column m of table items
drop cascades to function shop.of_mood(shop.feeling,integer[])
drop cascades to function shop.listed()
drop cascades to function shop.one()
DROP SCHEMA
id | price | note
1 | 10 | x
SELECT 1
proname
add_item
SELECT 1

# A routine that needs a temporary object ends with the session.
CREATE TEMP TABLE t (a int);
CREATE FUNCTION of_t(t) RETURNS int RETURN ($1).a;
CREATE FUNCTION pg_temp.two() RETURNS int RETURN 2;
SELECT of_t(ROW(1)), pg_temp.two();
---
CREATE TABLE
CREATE FUNCTION
CREATE FUNCTION
of_t | two
1 | 2
SELECT 1

BEGIN;
ALTER TABLE items ADD x int DEFAULT pg_temp.two();
---
0A000 "items" cannot depend on "two", which is temporary

ROLLBACK;
---
ROLLBACK

DISCARD TEMP;
---
DISCARD TEMP

SELECT proname
    FROM pg_proc WHERE oid >= 16384;
---
proname
add_item
SELECT 1

# What stays refused has a hint.
CREATE RULE r AS ON INSERT TO items DO DELETE FROM items;
---
0A000 a rule with another action than a plain INSERT of one row of VALUES is not supported
hint: Use a trigger; on a view, an INSTEAD OF trigger.

CREATE TABLE typed OF some_type;
---
0A000 CREATE TABLE ... OF is not supported
