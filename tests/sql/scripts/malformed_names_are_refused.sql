# The key of a view has no name, and no text finds it.
CREATE TABLE t (id int PRIMARY KEY, o oid); CREATE VIEW v AS TABLE t; CREATE MATERIALIZED VIEW m AS TABLE t; CREATE TABLE "a b" ();
---
CREATE TABLE
CREATE VIEW
SELECT 0
CREATE TABLE

SELECT to_regclass(''), to_regclass(' '), to_regclass('.'), to_regclass('""'), to_regclass('t.'), to_regclass(' public . "t" '), to_regclass('a b'), to_regtype(''), to_regproc(''), to_regrole('.');
---
to_regclass | to_regclass | to_regclass | to_regclass | to_regclass | to_regclass | to_regclass | to_regtype | to_regproc | to_regrole
NULL | NULL | NULL | NULL | NULL | t | "a b" | NULL | NULL | NULL
SELECT 1

SELECT ''::regclass;
---
42602 invalid name syntax: ""

SELECT '""'::regclass;
---
42P01 relation "" does not exist

SELECT '"t'::regclass;
---
42602 invalid name syntax: ""t"

SELECT 'public..t'::regclass;
---
42602 invalid name syntax: "public..t"

SELECT 'a.b.c.d'::regclass;
---
42601 improper qualified name (too many dotted names): a.b.c.d

SELECT pg_relation_size('');
---
42602 invalid name syntax: ""

SELECT pg_get_viewdef('');
---
42602 invalid name syntax: ""

SELECT has_table_privilege('', 'select');
---
42602 invalid name syntax: ""

SELECT has_sequence_privilege(' ', 'usage');
---
42602 invalid name syntax: ""

SELECT pg_get_serial_sequence('', 'id');
---
42602 invalid name syntax: ""

SELECT nextval('');
---
42602 invalid name syntax: ""

SELECT currval('.');
---
42602 invalid name syntax: "."

SELECT ''::regproc;
---
42602 invalid name syntax: ""

SELECT '()'::regprocedure;
---
22P02 expected a right parenthesis

SELECT ''::regrole;
---
42602 invalid name syntax: ""

SELECT ''::regnamespace;
---
42602 invalid name syntax: ""

SELECT ''::regconfig;
---
42602 invalid name syntax: ""

SELECT ''::regdictionary;
---
42602 invalid name syntax: ""

SELECT ''::regoper;
---
42602 invalid name syntax: ""

SELECT ''::regcollation;
---
42602 invalid name syntax: ""

SELECT ''::regtype;
---
42601 syntax error at end of input
