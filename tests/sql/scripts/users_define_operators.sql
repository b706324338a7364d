# An operator is a call of its function.  It has the precedence of its symbol.
CREATE FUNCTION same(text, text) RETURNS bool LANGUAGE sql IMMUTABLE STRICT AS 'SELECT lower($1) = lower($2)';
---
CREATE FUNCTION

CREATE FUNCTION differs(a text, b text) RETURNS bool LANGUAGE plpgsql IMMUTABLE STRICT AS 'BEGIN RETURN lower(a) <> lower(b); END';
---
CREATE FUNCTION

CREATE FUNCTION json_same(json, json) RETURNS bool LANGUAGE sql IMMUTABLE STRICT RETURN $1::jsonb = $2::jsonb;
---
CREATE FUNCTION

CREATE FUNCTION otherwise(anyelement, anyelement) RETURNS anyelement LANGUAGE sql IMMUTABLE AS 'SELECT coalesce($1, $2)';
---
CREATE FUNCTION

CREATE OPERATOR === (FUNCTION = same, LEFTARG = text, RIGHTARG = text, COMMUTATOR = ===, NEGATOR = !==, RESTRICT = eqsel, JOIN = eqjoinsel, HASHES, MERGES);
---
CREATE OPERATOR

SELECT 'a' !== 'b';
---
42883 operator is only a shell: text !== text

CREATE OPERATOR !== (PROCEDURE = differs, LEFTARG = text, RIGHTARG = text, COMMUTATOR = OPERATOR(public.!==), NEGATOR = ===);
---
CREATE OPERATOR

CREATE OPERATOR + (FUNCTION = textcat, LEFTARG = text, RIGHTARG = text); CREATE OPERATOR - (FUNCTION = reverse, RIGHTARG = text); CREATE OPERATOR + (FUNCTION = length, RIGHTARG = text);
---
CREATE OPERATOR
CREATE OPERATOR
CREATE OPERATOR

CREATE OPERATOR = (FUNCTION = json_same, LEFTARG = json, RIGHTARG = json); CREATE OPERATOR ?? (FUNCTION = otherwise, LEFTARG = anyelement, RIGHTARG = anyelement);
---
CREATE OPERATOR
CREATE OPERATOR

CREATE OPERATOR * (FUNCTION = repeat, LEFTARG = text, RIGHTARG = int); CREATE OPERATOR ~@ (FUNCTION = jsonb_exists, LEFTARG = jsonb, RIGHTARG = text);
---
CREATE OPERATOR
CREATE OPERATOR

CREATE TABLE t (id int PRIMARY KEY, name varchar(9) UNIQUE, doc json, tags text[]);
---
CREATE TABLE

INSERT INTO t VALUES (1, 'Ann', '{"a": 1}', '{ANN,x}'), (2, 'ann', '{ "a":1 }', '{x,NULL}'), (3, 'Bob', '[]', '{}'), (4, NULL, NULL, NULL);
---
INSERT 0 4

SELECT id, name === 'ANN', name !== 'ANN', name + '-' * 2 + - name, + name, name ?? 'none', id ?? 0, id + 1, id + '1', - id, doc = '{"a":1}', doc::jsonb ~@ 'a' FROM t ORDER BY id;
---
22P02 invalid input syntax for type integer: "-"

SELECT 'a' + 'b', 'a' + 'b' === 'AB' AND true, 1 = 1, 'a' = 'a', NULL::int ?? 1 + 2, 1 OPERATOR(public.??) 2 * 3, 1 OPERATOR(pg_catalog.+) 2;
---
?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column?
ab | t | t | t | 3 | 1 | 3
SELECT 1

SELECT 1 === 2;
---
42883 operator does not exist: integer === integer
hint: cast the operands to types that the operator takes

SELECT 'a'::text OPERATOR(pg_catalog.+) 'b';
---
42883 operator does not exist: text + unknown
hint: cast the operands to types that the operator takes

SELECT 'a' OPERATOR(nowhere.+) 'b';
---
3F000 schema "nowhere" does not exist

# ANY and ALL take arrays and queries.
SELECT id, name === ANY (ARRAY['bob', 'x']), name === ANY (tags), name !== ALL (tags), name !== ALL ('{ANN,NULL}'), name === ANY (SELECT upper(name) FROM t u WHERE u.id > t.id),
    name === ALL ('{}'), name === ANY (NULL) FROM t ORDER BY id;
---
id | ?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column?
1 | f | t | f | f | t | t | NULL
2 | f | NULL | NULL | f | NULL | t | NULL
3 | t | f | t | NULL | NULL | t | NULL
4 | NULL | NULL | NULL | NULL | f | t | NULL
SELECT 4

SELECT 'a' + ANY ('{b}');
---
42809 op ANY/ALL (array) requires operator to yield boolean

# Forms that imply a comparison take a user's operator too.
SELECT id, doc IN ('[]', '1'), doc IN (SELECT doc FROM t WHERE id = 1), doc IS DISTINCT FROM '{"a":1}', nullif(doc, '[]'), CASE doc WHEN '[]' THEN 'empty' ELSE 'other' END,
    id IN (1, 2) FROM t ORDER BY id;
---
id | ?column? | ?column? | ?column? | nullif | case | ?column?
1 | f | t | f | {"a": 1} | other | t
2 | f | t | f | { "a":1 } | other | t
3 | t | f | t | NULL | empty | f
4 | NULL | NULL | t | NULL | other | f
SELECT 4

# Any name is possible, also those that mean something else without such an operator.
CREATE OPERATOR == (FUNCTION = same, LEFTARG = text, RIGHTARG = text); CREATE OPERATOR =~ (FUNCTION = textregexeq, LEFTARG = text, RIGHTARG = text);
---
CREATE OPERATOR
CREATE OPERATOR

CREATE OPERATOR <?> (FUNCTION = int4larger, LEFTARG = int, RIGHTARG = int); CREATE OPERATOR `#- (FUNCTION = int4mi, LEFTARG = int, RIGHTARG = int);
---
CREATE OPERATOR
CREATE OPERATOR

CREATE OPERATOR !~ (FUNCTION = int4lt, LEFTARG = int, RIGHTARG = int); CREATE OPERATOR ! (FUNCTION = int4um, RIGHTARG = int); CREATE OPERATOR ~~ (FUNCTION = int4eq, LEFTARG = int, RIGHTARG = int);
---
CREATE OPERATOR
CREATE OPERATOR
CREATE OPERATOR

CREATE OPERATOR != (FUNCTION = int4abs, RIGHTARG = int); CREATE OPERATOR ?- (FUNCTION = int4um, RIGHTARG = int);
---
CREATE OPERATOR
CREATE OPERATOR

SELECT 'a' == 'A', 'abc' =~ 'b', 'abc'=~'^b' OR false, 1 <?> 2, 7 `#- 2 * 3, 7`#-2, 1 !~ 2, 1 !~ ANY ('{0,2}'), 'a' !~ 'b', ! 3, 1 LIKE 1, OPERATOR(public.<>) (-1), OPERATOR(?-) 4;
---
?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column?
t | t | f | 2 | 1 | 5 | t | t | t | -3 | t | 1 | -4
SELECT 1

# Unlike in PostgreSQL, these need parentheses beside other operators, and other types keep their lenient meaning.
SELECT 'a' == 'A' || 'b';
---
0A000 the operands of == are ambiguous beside other operators
hint: Add parentheses, or write OPERATOR(==).

SELECT 1 == 1, -2 =~ 1, 3 !=-3, ! false;
---
?column? | ?column? | ?column? | ?column?
t | t | t | t
SELECT 1

# An operator never gets the index or the rewrites of a built-in one.  A new one reaches cached plans.
SELECT id FROM t WHERE name = 'ann' ORDER BY id;
---
id
2
SELECT 1

CREATE FUNCTION same_name(varchar, varchar) RETURNS bool LANGUAGE sql IMMUTABLE AS 'SELECT $1 === $2'; CREATE VIEW earlier AS SELECT id FROM t WHERE name = 'ann';
---
CREATE FUNCTION
CREATE VIEW

CREATE SCHEMA app; CREATE OPERATOR app.= (FUNCTION = same_name, LEFTARG = varchar, RIGHTARG = varchar, HASHES);
---
CREATE SCHEMA
CREATE OPERATOR

SELECT id FROM t WHERE name = 'ann' ORDER BY id;
---
id
2
SELECT 1

ALTER OPERATOR app.= (varchar, varchar) SET SCHEMA public;
---
ALTER OPERATOR

SELECT id FROM t WHERE name = 'ann' ORDER BY id;
---
id
1
2
SELECT 2

SELECT count(*), (SELECT count(*) FROM earlier) FROM t a JOIN t b ON a.name = b.name WHERE a.name = 'ann' AND a.name = 'ANN' AND a.name IN ('aNN', 'x');
---
count | count
4 | 1
SELECT 1

ALTER OPERATOR = (varchar, varchar) SET SCHEMA app; SET search_path = app, public;
---
ALTER OPERATOR
SET

SELECT id FROM t WHERE name = 'ann' ORDER BY id;
---
id
1
2
SELECT 2

RESET search_path;
---
RESET

SELECT id FROM t WHERE name = 'ann' ORDER BY id;
---
id
2
SELECT 1

# Definitions keep their operators, whatever the search path is.
CREATE TABLE u (id int PRIMARY KEY, a text DEFAULT 'x' + 'y' CHECK (a !== 'bad' AND a !== ALL (ARRAY['p', 'q'])), tags text[] CHECK (NOT a === ANY (tags)),
    b text GENERATED ALWAYS AS (- a) STORED);
---
CREATE TABLE

CREATE UNIQUE INDEX ON u ((a * 2)) WHERE a !== 'many';
---
CREATE INDEX

CREATE VIEW v AS SELECT name + 'x' AS a, - name AS b, name OPERATOR(app.=) 'ANN' AS c, name === ANY (tags) AS d, id <?> 2 AS e, name == 'a' AS f FROM t;
---
CREATE VIEW

CREATE VIEW w AS SELECT id FROM t WHERE doc IS NOT DISTINCT FROM '[]' OR doc IN ('{"a":1}', '2') AND id > 1;
---
CREATE VIEW

SET search_path = pg_catalog; INSERT INTO public.u (id) VALUES (1) RETURNING *;
---
SET
id | a | tags | b
1 | xy | NULL | yx
INSERT 0 1

INSERT INTO public.u VALUES (2, 'BAD');
---
23514 new row for relation "u" violates check constraint "u_a_check"
detail: Failing row contains (2, BAD, null, DAB).

INSERT INTO public.u VALUES (2, 'a', '{b,A}');
---
23514 new row for relation "u" violates check constraint "u_check"
detail: Failing row contains (2, a, {b,A}, a).

INSERT INTO public.u (id) VALUES (2);
---
23505 duplicate key value violates unique constraint "u_expr_idx"
detail: Key (a OPERATOR(public.*) 2)=(xyxy) already exists.

SELECT *, ARRAY(SELECT id FROM public.w ORDER BY 1) FROM public.v ORDER BY e, a;
---
42883 operator does not exist: character varying === character varying
hint: cast the operands to types that the operator takes

SELECT pg_get_viewdef('public.v');
---
pg_get_viewdef
 SELECT ((t.name)::text OPERATOR(public.+) 'x'::text) AS a,
    (OPERATOR(public.-) (t.name)::text) AS b,
    (t.name OPERATOR(app.=) 'ANN'::character varying) AS c,
    ((t.name)::text OPERATOR(public.===) ANY (t.tags)) AS d,
    (t.id OPERATOR(public.<?>) 2) AS e,
    ((t.name)::text OPERATOR(public.==) 'a'::text) AS f
   FROM public.t;
SELECT 1

RESET search_path; SELECT pg_get_viewdef('v'), pg_get_indexdef('u_expr_idx'::regclass);
---
RESET
pg_get_viewdef | pg_get_indexdef
 SELECT ((t.name)::text + 'x'::text) AS a,
    (- (t.name)::text) AS b,
    (t.name OPERATOR(app.=) 'ANN'::character varying) AS c,
    ((t.name)::text === ANY (t.tags)) AS d,
    (t.id <?> 2) AS e,
    ((t.name)::text == 'a'::text) AS f
   FROM t; | CREATE UNIQUE INDEX u_expr_idx ON public.u USING btree (((a * 2))) WHERE (a !== 'many'::text)
SELECT 1

SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'u'::regclass ORDER BY conname;
---
pg_get_constraintdef
CHECK (((a !== 'bad'::text) AND (a !== ALL (ARRAY['p'::text, 'q'::text]))))
CHECK ((NOT (a === ANY (tags))))
PRIMARY KEY (id)
SELECT 3

# Unlike in PostgreSQL, the function of an indexed operator cannot change.
CREATE OR REPLACE FUNCTION differs(a text, b text) RETURNS bool LANGUAGE sql IMMUTABLE AS 'SELECT lower(a) <> lower(b)';
---
2BP01 cannot change function differs(text,text) because index "u_expr_idx" depends on its results
hint: Drop the index, change the function, and create the index again.

# The catalogue has all options.
ALTER OPERATOR !== (text, text) SET (RESTRICT = neqsel, JOIN = NONE); COMMENT ON OPERATOR - (NONE, text) IS 'backwards';
---
ALTER OPERATOR
COMMENT

SELECT oid::regoperator, oprkind, oprresult::regtype, oprcode::oid::regprocedure, oprcom::regoper, oprnegate::regoper, oprrest, oprjoin, oprcanhash, oprcanmerge, pg_operator_is_visible(oid),
    obj_description(oid, 'pg_operator') FROM pg_operator WHERE oid >= 16384 ORDER BY oprname, oprleft, oprright;
---
oid | oprkind | oprresult | oprcode | oprcom | oprnegate | oprrest | oprjoin | oprcanhash | oprcanmerge | pg_operator_is_visible | obj_description
!(NONE,integer) | l | integer | int4um(integer) | 0 | 0 | - | - | f | f | t | NULL
!==(text,text) | b | boolean | differs(text,text) | !== | === | neqsel | - | f | f | t | NULL
!~(integer,integer) | b | boolean | int4lt(integer,integer) | 0 | 0 | - | - | f | f | t | NULL
*(text,integer) | b | text | repeat(text,integer) | 0 | 0 | - | - | f | f | t | NULL
+(NONE,text) | l | integer | length(text) | 0 | 0 | - | - | f | f | t | NULL
+(text,text) | b | text | textcat(text,text) | 0 | 0 | - | - | f | f | t | NULL
-(NONE,text) | l | text | reverse(text) | 0 | 0 | - | - | f | f | t | backwards
<>(NONE,integer) | l | integer | int4abs(integer) | 0 | 0 | - | - | f | f | t | NULL
<?>(integer,integer) | b | integer | int4larger(integer,integer) | 0 | 0 | - | - | f | f | t | NULL
=(json,json) | b | boolean | json_same(json,json) | 0 | 0 | - | - | f | f | t | NULL
app.=(character varying,character varying) | b | boolean | same_name(character varying,character varying) | 0 | 0 | - | - | t | f | f | NULL
==(text,text) | b | boolean | same(text,text) | 0 | 0 | - | - | f | f | t | NULL
===(text,text) | b | boolean | same(text,text) | === | !== | eqsel | eqjoinsel | t | t | t | NULL
=~(text,text) | b | boolean | textregexeq(text,text) | 0 | 0 | - | - | f | f | t | NULL
?-(NONE,integer) | l | integer | int4um(integer) | 0 | 0 | - | - | f | f | t | NULL
??(anyelement,anyelement) | b | anyelement | otherwise(anyelement,anyelement) | 0 | 0 | - | - | f | f | t | NULL
`#-(integer,integer) | b | integer | int4mi(integer,integer) | 0 | 0 | - | - | f | f | t | NULL
~@(jsonb,text) | b | boolean | jsonb_exists(jsonb,text) | 0 | 0 | - | - | f | f | t | NULL
~~(integer,integer) | b | boolean | int4eq(integer,integer) | 0 | 0 | - | - | f | f | t | NULL
SELECT 19

SELECT '==='::regoper::oid = 'public.===(text,text)'::regoperator::oid, pg_describe_object('pg_operator'::regclass, 'app.=(varchar,varchar)'::regoperator, 0);
---
?column? | pg_describe_object
t | operator app.=(character varying,character varying)
SELECT 1

SHOW CREATE OPERATOR === (text, text);
---
object_name | create_statement
=== | CREATE OPERATOR public.=== (
    FUNCTION = public.same,
    LEFTARG = text,
    RIGHTARG = text,
    COMMUTATOR = OPERATOR(public.===),
    NEGATOR = OPERATOR(public.!==),
    MERGES,
    HASHES,
    RESTRICT = eqsel,
    JOIN = eqjoinsel
)
SHOW

# Wrong definitions.
CREATE OPERATOR === (FUNCTION = same, LEFTARG = text, RIGHTARG = text);
---
42723 operator === already exists

CREATE OPERATOR ### (FUNCTION = same, LEFTARG = text);
---
42P13 operator right argument type must be specified
detail: Postfix operators are not supported.

CREATE OPERATOR ### (FUNCTION = same, LEFTARG = int, RIGHTARG = int);
---
42883 function same(integer, integer) does not exist
hint: It must take exactly these types. A function in SQL can call any other.

CREATE OPERATOR ### (FUNCTION = textcat, LEFTARG = text, RIGHTARG = text, HASHES);
---
42P13 only boolean operators can hash

CREATE OPERATOR ### (FUNCTION = reverse, RIGHTARG = text, COMMUTATOR = ###);
---
42P13 only binary operators can have commutators

CREATE OPERATOR ### (FUNCTION = same, LEFTARG = text, RIGHTARG = text, NEGATOR = ###);
---
42P13 operator cannot be its own negator or sort operator

CREATE OPERATOR ### (FUNCTION = same, LEFTARG = text, RIGHTARG = text, RESTRICT = eqjoinsel);
---
42883 function eqjoinsel does not exist as an estimator for RESTRICT

CREATE OPERATOR => (FUNCTION = same, LEFTARG = text, RIGHTARG = text);
---
42601 syntax error at or near "=>"

CREATE OPERATOR +- (FUNCTION = same, LEFTARG = text, RIGHTARG = text);
---
42601 syntax error at or near "-"

ALTER OPERATOR === (text, text) SET (FUNCTION = differs);
---
42601 operator attribute "function" cannot be changed

# Rights and dependencies.
CREATE ROLE ann LOGIN; REVOKE EXECUTE ON FUNCTION same FROM PUBLIC; SET ROLE ann;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
REVOKE
SET

SELECT 'a' === 'b';
---
42501 permission denied for function same

SELECT 'a' OPERATOR(app.=) 'b';
---
42501 permission denied for schema app

DROP OPERATOR === (text, text);
---
42501 must be owner of operator ===

RESET ROLE; ALTER OPERATOR === (text, text) OWNER TO ann;
---
RESET
ALTER OPERATOR

DROP ROLE ann;
---
2BP01 role "ann" cannot be dropped because some objects depend on it
detail: owner of operator ===(text,text) in database defaultdb
hint: REASSIGN OWNED BY and DROP OWNED BY "ann" remove the dependencies, in each database.

DROP OPERATOR + (text, text);
---
2BP01 cannot drop operator +(text,text) because other objects depend on it
detail: default value for column a of table u depends on operator +(text,text)
view v depends on operator +(text,text)
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP FUNCTION differs CASCADE;
---
notice: 00000 drop cascades to 3 other objects
DETAIL:  drop cascades to operator !==(text,text)
drop cascades to constraint u_a_check on table u
drop cascades to index u_expr_idx
DROP FUNCTION

SELECT oprcom::regoper, oprnegate::regoper FROM pg_operator WHERE oprname = '===';
---
oprcom | oprnegate
=== | 0
SELECT 1

DROP OPERATOR IF EXISTS !== (text, text), ! (NONE, int);
---
notice: 00000 operator !== does not exist, skipping
DROP OPERATOR

DROP OPERATOR ! (NONE, int);
---
42883 operator does not exist: ! integer

DROP OPERATOR ! (int);
---
42601 missing argument
hint: Use NONE to denote the missing argument of a unary operator.
