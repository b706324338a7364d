CREATE ROLE ann LOGIN; CREATE ROLE bob LOGIN; CREATE TABLE t (other int); CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN new; END';
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE ROLE
CREATE TABLE
CREATE FUNCTION

# Elements may name later ones of another kind.  They belong to the owner of the schema.
CREATE SCHEMA s AUTHORIZATION ann
   GRANT CREATE, USAGE ON SCHEMA s TO bob WITH GRANT OPTION
   CREATE VIEW v AS SELECT id AS create FROM t
   CREATE UNIQUE INDEX ON t (n)
   CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION f()
   CREATE TABLE t (id serial PRIMARY KEY, n int DEFAULT nextval('q'))
   CREATE TABLE s.u (id int REFERENCES t)
   GRANT SELECT ON v TO bob
   CREATE SEQUENCE q START 5;
---
CREATE SCHEMA

SELECT relname, relowner::regrole, current_user, current_schema FROM pg_class WHERE relnamespace = 's'::regnamespace ORDER BY 1;
---
relname | relowner | current_user | current_schema
q | ann | root | public
t | ann | root | public
t_id_seq | ann | root | public
t_n_idx | ann | root | public
t_pkey | ann | root | public
u | ann | root | public
v | ann | root | public
SELECT 7

INSERT INTO s.t DEFAULT VALUES RETURNING *;
---
id | n
1 | 5
INSERT 0 1

-- session bob
SELECT * FROM s.v;
---
create
1
SELECT 1

# A failure leaves nothing.
CREATE SCHEMA x CREATE TABLE a (id int) CREATE INDEX ON t (other);
---
42P01 relation "x.t" does not exist
hint: did you mean "public.t"?

CREATE SCHEMA x CREATE TABLE public.a (id int);
---
42P15 CREATE specifies a schema (public) different from the one being created (x)

CREATE SCHEMA x CREATE TEMP TABLE a (id int);
---
42P16 cannot create temporary relation in non-temporary schema

CREATE SCHEMA x CREATE DOMAIN d int;
---
42601 syntax error at or near "DOMAIN"
detail: CREATE SCHEMA can have tables without queries, views, indexes, sequences, triggers and grants.

CREATE SCHEMA IF NOT EXISTS x CREATE TABLE a (id int);
---
0A000 CREATE SCHEMA IF NOT EXISTS cannot include schema elements

BEGIN; CREATE SCHEMA x CREATE TABLE a (id int); INSERT INTO x.a VALUES (1); ROLLBACK;
---
BEGIN
CREATE SCHEMA
INSERT 0 1
ROLLBACK

DO $$ BEGIN CREATE SCHEMA x CREATE TABLE a (id int) CREATE VIEW b AS TABLE a; INSERT INTO x.a VALUES (2); END $$;
---
DO

CREATE SCHEMA AUTHORIZATION bob CREATE TABLE a (id int); TABLE x.b; TABLE bob.a;
---
CREATE SCHEMA
id
2
SELECT 1
id
SELECT 0
