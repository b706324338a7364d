# regclass and the types like it hold an oid, and clients get the name of its object.

CREATE TABLE t (a int PRIMARY KEY); CREATE SEQUENCE q; CREATE SCHEMA "My"; CREATE TABLE "My"."T b" (a int); CREATE TYPE mood AS ENUM ('calm'); CREATE FUNCTION f(a int, b varchar) RETURNS int RETURN a;
---
CREATE TABLE
CREATE SEQUENCE
CREATE SCHEMA
CREATE TABLE
CREATE TYPE
CREATE FUNCTION

# Names are read as in SQL.

SELECT '"pg_catalog"."int4"'::regtype, 'pg_catalog.varchar(3)[]'::regtype, '"char"'::regtype, 'char'::regtype, '_int4'::regtype, 'cstring[]'::regtype, '"My"."T b"[]'::regtype, 'double precision'::regtype, 'record'::regtype, '"any"'::regtype, 'public.mood'::regtype, 'interval day'::regtype, 'unknown'::regtype;
---
regtype | regtype | regtype | regtype | regtype | regtype | regtype | regtype | regtype | regtype | regtype | regtype | regtype
integer | character varying[] | "char" | character | integer[] | cstring[] | "My"."T b"[] | double precision | record | "any" | mood | interval | unknown
SELECT 1

SELECT 'nothing'::regtype;
---
42704 type "nothing" does not exist

SELECT 'int int'::regtype;
---
42601 syntax error at or near "int"
hint: did you mean INTO?

SELECT to_regtype('a.b.c.d'), to_regtype(''), to_regtype('serial'), to_regclass(''), to_regclass('"'), to_regnamespace(''), to_regrole('99999999999'), to_regproc('('), to_regprocedure('f(');
---
to_regtype | to_regtype | to_regtype | to_regclass | to_regclass | to_regnamespace | to_regrole | to_regproc | to_regprocedure
NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL
SELECT 1

SELECT 'array_in(cstring,oid,integer)'::regprocedure::oid, 'pg_catalog.lower(text)'::regprocedure, 'int4out(int)'::regprocedure, 'f(int, character varying(3))'::regprocedure, 'array_in'::regproc::regprocedure;
---
oid | regprocedure | regprocedure | regprocedure | regprocedure
750 | lower(text) | int4out(integer) | f(integer,character varying) | array_in(cstring,oid,integer)
SELECT 1

SELECT '+(int,int)'::regoperator, '-(none,bigint)'::regoperator, '=(text,text)'::regoperator::regoper, 0::regoper, '"C"'::regcollation, 100::regcollation, to_regoper('+'), to_regoperator('=(int,int)'), to_regcollation('"POSIX"')::oid, to_regcollation('none');
---
regoperator | regoperator | regoper | regoper | regcollation | regcollation | to_regoper | to_regoperator | to_regcollation | to_regcollation
+(integer,integer) | -(NONE,bigint) | pg_catalog.= | 0 | "C" | "default" | NULL | =(integer,integer) | 951 | NULL
SELECT 1

# They are values like any other, and sort by their oids.

VALUES ('t'::regclass), ('q'::regclass), ('"My"."T b"');
---
column1
t
q
"My"."T b"
SELECT 3

SELECT 't'::regclass UNION SELECT 'q'::regclass UNION SELECT 'pg_class' ORDER BY 1;
---
regclass
pg_class
t
q
SELECT 3

SELECT CASE WHEN n = 1 THEN 't'::regclass ELSE 'q' END, coalesce(NULL, 'int'::regtype), ARRAY['t'::regclass, 'q'], '{int,"double precision",NULL}'::regtype[], pg_typeof('{t}'::regclass[]) FROM generate_series(1, 2) n;
---
case | coalesce | array | regtype | pg_typeof
t | integer | {t,q} | {integer,"double precision",NULL} | regclass[]
q | integer | {t,q} | {integer,"double precision",NULL} | regclass[]
SELECT 2

SELECT count(*) FROM pg_class WHERE oid IN ('t'::regclass, 'q'::regclass) AND oid = ANY ('{t,q}'::regclass[]);
---
count
2
SELECT 1

# A column follows its objects when they are renamed.

CREATE TABLE watched (rel regclass PRIMARY KEY DEFAULT 't', kind regtype DEFAULT 'int4', more regclass[], routine regprocedure, place regnamespace DEFAULT 'public', raw oid, label name CHECK (kind <> 'bool'::regtype));
---
CREATE TABLE

INSERT INTO watched DEFAULT VALUES RETURNING *;
---
rel | kind | more | routine | place | raw | label
t | integer | NULL | NULL | public | NULL | NULL
INSERT 0 1

INSERT INTO watched (rel, more, routine) VALUES ('q', '{t,q}', 'f(int,varchar)'), ('pg_class', ARRAY['t'::regclass], NULL);
---
INSERT 0 2

INSERT INTO watched (rel, kind, raw) SELECT attrelid, atttypid, atttypid FROM pg_attribute WHERE attrelid = '"My"."T b"'::regclass AND attnum = 1;
---
INSERT 0 1

INSERT INTO watched (rel) SELECT 'watched'::text;
---
INSERT 0 1

INSERT INTO watched (rel) VALUES ('nothing');
---
42P01 relation "nothing" does not exist

ALTER TABLE t RENAME TO u; SELECT * FROM watched ORDER BY rel;
---
ALTER TABLE
rel | kind | more | routine | place | raw | label
pg_class | integer | {u} | NULL | public | NULL | NULL
u | integer | NULL | NULL | public | NULL | NULL
q | integer | {u,q} | f(integer,character varying) | public | NULL | NULL
"My"."T b" | integer | NULL | NULL | public | 23 | NULL
watched | integer | NULL | NULL | public | NULL | NULL
SELECT 5

SELECT *, to_jsonb(w) ->> 'more' AS json, w FROM watched w WHERE rel::text <> 'u' ORDER BY rel;
---
rel | kind | more | routine | place | raw | label | json | w
pg_class | integer | {u} | NULL | public | NULL | NULL | ["u"] | (pg_class,integer,{u},,public,,)
q | integer | {u,q} | f(integer,character varying) | public | NULL | NULL | ["u", "q"] | (q,integer,"{u,q}","f(integer,character varying)",public,,)
"My"."T b" | integer | NULL | NULL | public | 23 | NULL | NULL | ("""My"".""T b""",integer,,,public,23,)
watched | integer | NULL | NULL | public | NULL | NULL | NULL | (watched,integer,,,public,,)
SELECT 4

SELECT json_agg(w), array_agg(w) FROM watched w WHERE rel = 'q'::regclass;
---
json_agg | array_agg
[{"rel":"q","kind":"integer","more":["u","q"],"routine":"f(integer,character varying)","place":"public","raw":null,"label":null}] | {"(q,integer,\"{u,q}\",\"f(integer,character varying)\",public,,)"}
SELECT 1

SELECT attname, format_type(atttypid, atttypmod), pg_get_expr(adbin, adrelid) FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum) WHERE attrelid = 'watched'::regclass AND attnum > 0 ORDER BY attnum;
---
attname | format_type | pg_get_expr
rel | regclass | 'u'::regclass
kind | regtype | 'integer'::regtype
more | regclass[] | NULL
routine | regprocedure | NULL
place | regnamespace | 'public'::regnamespace
raw | oid | NULL
label | name | NULL
SELECT 7

UPDATE watched SET kind = 'mood' WHERE rel::text = 'q' RETURNING rel, kind;
---
rel | kind
q | mood
UPDATE 1

PREPARE find (regclass) AS SELECT kind FROM watched WHERE rel = $1; EXECUTE find ('q');
---
PREPARE
kind
mood
SELECT 1

CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE NOTICE '% % %', NEW.rel, NEW, to_jsonb(NEW) -> 'rel'; NEW.kind := 'text'; RETURN NEW; END $$; CREATE TRIGGER tell BEFORE UPDATE ON watched FOR EACH ROW EXECUTE FUNCTION tell(); UPDATE watched SET raw = 1 WHERE rel = 'u'::regclass RETURNING kind;
---
CREATE FUNCTION
CREATE TRIGGER
kind
text
notice: 00000 u (u,integer,,,public,1,) "u"
UPDATE 1

CREATE TABLE copied AS SELECT rel, more FROM watched; CREATE VIEW seen AS SELECT rel FROM watched; CREATE MATERIALIZED VIEW kept AS SELECT rel FROM watched; REFRESH MATERIALIZED VIEW kept; SELECT attrelid::regclass, format_type(atttypid, NULL) FROM pg_attribute WHERE attname = 'rel' ORDER BY 1;
---
SELECT 5
CREATE VIEW
SELECT 5
REFRESH MATERIALIZED VIEW
attrelid | format_type
watched | regclass
copied | regclass
seen | regclass
kept | regclass
watched_pkey | regclass
SELECT 5

ALTER TABLE copied ALTER rel TYPE text; ALTER TABLE copied ADD kind regtype DEFAULT 'int8'; SELECT * FROM copied ORDER BY 1;
---
ALTER TABLE
ALTER TABLE
rel | more | kind
"My"."T b" | NULL | bigint
pg_class | {u} | bigint
q | {u,q} | bigint
u | NULL | bigint
watched | NULL | bigint
SELECT 5

ALTER TABLE copied ALTER rel TYPE regclass USING rel::regclass, ADD PRIMARY KEY (rel); SELECT * FROM copied JOIN kept USING (rel) ORDER BY 1;
---
ALTER TABLE
rel | more | kind
pg_class | {u} | bigint
u | NULL | bigint
q | {u,q} | bigint
"My"."T b" | NULL | bigint
watched | NULL | bigint
SELECT 5

CREATE TYPE pair AS (rel regclass, n int); CREATE DOMAIN rel AS regclass; CREATE TABLE nested (p pair, r rel); INSERT INTO nested VALUES ('(u,1)', 'u'), (ROW('q', 2), 'q'); SELECT p, (p).rel, r, p::text FROM nested ORDER BY r;
---
CREATE TYPE
CREATE DOMAIN
CREATE TABLE
INSERT 0 2
p | rel | r | p
(u,1) | u | u | (u,1)
(q,2) | q | q | (q,2)
SELECT 2

# A text column gets the name, and a number column the oid.

CREATE TABLE texts (a text, b bigint); INSERT INTO texts SELECT 'u'::regclass, 'pg_class'::regclass; SELECT * FROM texts;
---
CREATE TABLE
INSERT 0 1
a | b
u | 1259
SELECT 1
