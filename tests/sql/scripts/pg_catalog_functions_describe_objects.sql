# Clients read definitions by oid, and write oids as names.

CREATE SCHEMA other; CREATE TABLE p (id INT PRIMARY KEY, name TEXT UNIQUE, CHECK (id > 0)); CREATE TABLE other.c (a INT REFERENCES p (id) ON DELETE CASCADE, "B" BIGINT DEFAULT 5);
---
CREATE SCHEMA
CREATE TABLE
CREATE TABLE

CREATE INDEX c_b ON other.c ("B" DESC, abs(a)) WHERE a > 5; CREATE VIEW v AS SELECT id FROM p; CREATE SEQUENCE s; COMMENT ON TABLE p IS 'parents'; COMMENT ON COLUMN p.name IS 'their names';
---
CREATE INDEX
CREATE VIEW
CREATE SEQUENCE
COMMENT
COMMENT

SELECT 'p'::regclass, 'other.c'::regclass::text, 'pg_class'::regclass::oid, 0::regclass, 99::regclass, 'p'::regclass::int = 'public.p'::regclass AS same;
---
regclass | text | oid | regclass | regclass | same
p | other.c | 1259 | - | 99 | t
SELECT 1

SELECT 'int'::regtype, 'text[]'::regtype::oid, 'public'::regnamespace, 'root'::regrole, 'lower'::regproc, 1042::regtype, NULL::regclass;
---
regtype | oid | regnamespace | regrole | regproc | regtype | regclass
integer | 1009 | public | root | lower | character | NULL
SELECT 1

SELECT to_regclass('nix'), to_regclass('other.c_b') IS NULL AS missing, to_regtype('nix');
---
to_regclass | missing | to_regtype
NULL | f | NULL
SELECT 1

SELECT c.relname, pg_table_is_visible(c.oid) FROM pg_class c WHERE relname IN ('p', 'c', 'c_b', 'pg_class') ORDER BY 1;
---
relname | pg_table_is_visible
c | f
c_b | f
p | t
pg_class | t
SELECT 4

SELECT oid::regclass AS found FROM pg_class WHERE oid IN ('p'::regclass, 'other.c'::regclass) ORDER BY relname;
---
found
other.c
p
SELECT 2

SELECT pg_get_indexdef(indexrelid), pg_get_indexdef(indexrelid, 2, true) AS second, indkey, pg_get_expr(indpred, indrelid) FROM pg_index WHERE indrelid = 'other.c'::regclass;
---
pg_get_indexdef | second | indkey | pg_get_expr
CREATE INDEX c_b ON other.c USING btree ("B" DESC, abs(a)) WHERE (a > 5) | abs(a) | 2 0 | (a > 5)
SELECT 1

SELECT conname, contype, pg_get_constraintdef(oid), pg_get_constraintdef(oid, true), confrelid::regclass FROM pg_constraint ORDER BY conname;
---
conname | contype | pg_get_constraintdef | pg_get_constraintdef | confrelid
c_a_fkey | f | FOREIGN KEY (a) REFERENCES p(id) ON DELETE CASCADE | FOREIGN KEY (a) REFERENCES p(id) ON DELETE CASCADE | p
p_id_check | c | CHECK ((id > 0)) | CHECK (id > 0) | -
p_name_key | u | UNIQUE (name) | UNIQUE (name) | -
p_pkey | p | PRIMARY KEY (id) | PRIMARY KEY (id) | -
SELECT 4

SELECT a.attname, format_type(a.atttypid, a.atttypmod), pg_get_expr(d.adbin, d.adrelid), col_description(a.attrelid, a.attnum::int) FROM pg_attribute a LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum WHERE a.attrelid IN ('p'::regclass, 'other.c'::regclass) ORDER BY a.attrelid, a.attnum;
---
attname | format_type | pg_get_expr | col_description
id | integer | NULL | NULL
name | text | NULL | their names
a | integer | NULL | NULL
B | bigint | 5 | NULL
SELECT 4

SELECT format_type(1043, 14), format_type(1700, 655366), format_type(1114, 3), format_type(1007, NULL), format_type(0, NULL), format_type(99999, NULL), format_type(NULL, 1);
---
format_type | format_type | format_type | format_type | format_type | format_type | format_type
character varying(10) | numeric(10,2) | timestamp(3) without time zone | integer[] | - | ??? | NULL
SELECT 1

SELECT obj_description('p'::regclass), obj_description('p'::regclass, 'pg_class'), obj_description('s'::regclass), pg_get_viewdef('v'::regclass), pg_get_viewdef(5), pg_get_userbyid(10);
---
obj_description | obj_description | obj_description | pg_get_viewdef | pg_get_viewdef | pg_get_userbyid
parents | parents | NULL |  SELECT p.id
   FROM p; | NULL | root
SELECT 1

SELECT pg_get_ruledef(oid), pg_get_ruledef(oid, true), pg_get_ruledef(5) FROM pg_rewrite WHERE ev_class = 'v'::regclass;
---
pg_get_ruledef | pg_get_ruledef | pg_get_ruledef
CREATE RULE "_RETURN" AS
    ON SELECT TO public.v DO INSTEAD  SELECT p.id
   FROM p; | CREATE RULE "_RETURN" AS
    ON SELECT TO v DO INSTEAD  SELECT p.id
   FROM p; | NULL
SELECT 1

SELECT has_table_privilege('p', 'SELECT'), has_schema_privilege('root', 'other', 'USAGE'), has_table_privilege(99::oid, 'SELECT');
---
has_table_privilege | has_schema_privilege | has_table_privilege
t | t | NULL
SELECT 1

SELECT has_table_privilege('nix', 'SELECT');
---
42P01 relation "nix" does not exist

SELECT 'nix'::regtype;
---
42704 type "nix" does not exist

SELECT pg_table_size('p') >= 0 AS has_size, pg_size_pretty(2048::bigint);
---
has_size | pg_size_pretty
t | 2048 bytes
SELECT 1

SELECT has_table_privilege('eve', 'p', 'SELECT');
---
42704 role "eve" does not exist

SELECT tableoid::regclass, relname FROM pg_class WHERE oid = 'p'::regclass; SELECT * FROM pg_am WHERE oid < 3000;
---
tableoid | relname
pg_class | p
SELECT 1
oid | amname | amhandler | amtype
2 | heap | - | t
403 | btree | - | i
405 | hash | - | i
783 | gist | - | i
2742 | gin | - | i
SELECT 5

SELECT refobjid::regclass, refobjsubid, deptype FROM pg_depend WHERE classid = 'pg_rewrite'::regclass ORDER BY 2, 3; SELECT relname FROM pg_class WHERE relname OPERATOR(pg_catalog.~) '^(p|v)$' COLLATE pg_catalog.default ORDER BY 1;
---
refobjid | refobjsubid | deptype
v | 0 | i
v | 0 | n
p | 1 | n
SELECT 3
relname
p
v
SELECT 2

CREATE TABLE q (a OID, b NAME, c "char"); SELECT column_name, data_type FROM information_schema.columns WHERE table_name = 'q';
---
CREATE TABLE
column_name | data_type
a | oid
b | name
c | "char"
SELECT 3

SELECT pg_get_constraintdef(id::oid) FROM p;
---
pg_get_constraintdef
SELECT 0

CREATE INDEX ON p (('p'::regclass::text));
---
42P17 functions in index expression must be marked IMMUTABLE
