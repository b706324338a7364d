# Values reach a function as PL/Python has them, and return through their text.

CREATE EXTENSION IF NOT EXISTS plpython3u;
---
CREATE EXTENSION

CREATE TABLE t (id INT PRIMARY KEY, s TEXT, n NUMERIC(6, 2));
---
CREATE TABLE

CREATE FUNCTION shown(a bool, b int8, c float8, d numeric, e bytea, f date, g text[], h t, jsonb) RETURNS text LANGUAGE plpython3u AS $$
return repr((a, b, c, d, e, f, g, h, args[8]))
$$;
---
CREATE FUNCTION

SELECT shown(true, 2, 0.5, 1.50, '\x00', '2024-02-29', '{a,NULL}', ROW(1, 'x', NULL), '{"a":1}');
---
shown
(True, 2, 0.5, Decimal('1.50'), b'\x00', '2024-02-29', ['a', None], {'id': 1, 's': 'x', 'n': None}, '{"a": 1}')
SELECT 1

CREATE FUNCTION given(code text, OUT b bool, OUT i int, OUT a int[], OUT d bytea) LANGUAGE plpython3u AS 'return eval(code)';
---
CREATE FUNCTION

SELECT given(code) FROM unnest(ARRAY['("f", "7", (1, None), b"x")', 'dict(b=0, i=1, a=[], d=None, more=1)', 'None', '"(t,1,{},)"']) code;
---
given
(t,7,"{1,NULL}","\\x78")
(f,1,{},)
NULL
(t,1,{},)
SELECT 4

SELECT given('(1, 1.5, None, None)');
---
22P02 invalid input syntax for type integer: "1.5"

SELECT given('dict(b=1)');
---
42703 key "i" not found in mapping
hint: To return null in a column, add the value None to the mapping with the key named after the column.

SELECT given('(1, 2)');
---
42804 length of returned sequence did not match number of columns in row

SELECT given('1 / 0');
---
38000 ZeroDivisionError: division by zero

CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE FUNCTION named(r regclass, n int, OUT c text, OUT p positive[]) LANGUAGE plpython3u AS 'return r, [n]';
CREATE FUNCTION found(name text) RETURNS regclass LANGUAGE plpython3u AS 'return name';
---
CREATE DOMAIN
CREATE FUNCTION
CREATE FUNCTION

SELECT * FROM named(found('t'), 1);
---
c | p
t | {1}
SELECT 1

SELECT named('t', 0);
---
23514 value for domain positive violates check constraint "positive_check"

CREATE FUNCTION broken() RETURNS int LANGUAGE plpython3u AS 'return 1 +';
---
38000 could not compile PL/Python function "broken"
detail: SyntaxError: invalid syntax (<string>, line 2)

# Sets are iterables of any length.

CREATE FUNCTION squares(count int) RETURNS TABLE (n int, square int8) LANGUAGE plpython3u AS $$
for n in range(count):
    yield n, n * n
$$;
---
CREATE FUNCTION

SELECT count(*), sum(square) FROM squares(1200);
---
count | sum
1200 | 575280200
SELECT 1

# SD belongs to a function in a session, and GD to the session.

CREATE FUNCTION counted() RETURNS text LANGUAGE plpython3u AS $$
SD["calls"] = SD.get("calls", 0) + 1
return SD["calls"], GD.get("greeting")
$$;
---
CREATE FUNCTION

DO LANGUAGE plpython3u 'GD["greeting"] = "hello"';
---
DO

SELECT counted(), counted();
---
counted | counted
(1, 'hello') | (2, 'hello')
SELECT 1

# plpy runs statements.  One that fails is undone, and a subtransaction undoes several.

CREATE FUNCTION fill() RETURNS SETOF text LANGUAGE plpython3u AS $$
insert = plpy.prepare("INSERT INTO t VALUES ($1, $2, $1 / 4.0) RETURNING n", ["int", "text"])
done = plpy.execute(insert, [1, "it's"])
yield done[:], done.status(), done.colnames(), done.coltypes(), done.coltypmods()
try:
    with plpy.subtransaction():
        insert.execute([2, None])
        insert.execute([1, None])
except plpy.spiexceptions.UniqueViolation as error:
    yield error.sqlstate
yield plpy.execute("INSERT INTO t SELECT generate_series(3, 1200)").nrows()
yield len(plpy.execute("SELECT * FROM t")), plpy.execute("SELECT s FROM " + plpy.quote_ident("t") + " ORDER BY id", 1)[:]
cursor = plpy.prepare("SELECT id FROM t WHERE id < $1 ORDER BY id", ["int"]).cursor([6])
yield list(cursor.fetch(2)), list(cursor), plpy.quote_literal("a'\\"), plpy.quote_nullable(None)
plpy.notice("filled", 1)
$$;
---
CREATE FUNCTION

SELECT fill();
---
fill
([{'n': Decimal('0.25')}], 11, ['n'], [1700], [393222])
23505
1198
(1199, [{'s': "it's"}])
([{'id': 1}, {'id': 3}], [{'id': 4}, {'id': 5}], "E'a''\\\\'", 'NULL')
notice: 00000 ('filled', 1)
SELECT 5

DO LANGUAGE plpython3u 'plpy.execute("INSERT INTO t VALUES (1)")';
---
23505 spiexceptions.UniqueViolation: duplicate key value violates unique constraint "t_pkey"
detail: Key (id)=(1) already exists.

DO LANGUAGE plpython3u 'plpy.error("no", detail="because", hint="try", sqlstate="P0042")';
---
P0042 plpy.Error: no
detail: because
hint: try

# Recursion needs no more than one process.

CREATE FUNCTION factorial_of(n int) RETURNS numeric LANGUAGE plpython3u AS $$
return 1 if n < 2 else plpy.execute(f"SELECT factorial_of({n - 1}) AS f")[0]["f"] * n
$$;
---
CREATE FUNCTION

SELECT factorial_of(20);
---
factorial_of
2432902008176640000
SELECT 1

# A procedure can commit.

CREATE PROCEDURE twice(INOUT id int) LANGUAGE plpython3u AS $$
for row in plpy.cursor(f"SELECT {id} AS id"):
    plpy.execute(f"INSERT INTO t VALUES ({row['id']})")
    plpy.commit()
plpy.execute(f"INSERT INTO t VALUES ({id - 1})")
plpy.rollback()
return [id * 2]
$$;
---
CREATE PROCEDURE

CALL twice(-1);
---
id
-2
CALL

SELECT id, (SELECT count(*) FROM pg_cursors) AS cursors FROM t WHERE id < 0;
---
id | cursors
-1 | 0
SELECT 1

# Triggers get TD.

CREATE FUNCTION shout() RETURNS trigger LANGUAGE plpython3u AS $$
plpy.notice([TD[key] for key in ("name", "when", "level", "event", "table_name", "table_schema", "args", "old")])
if TD["new"]["s"] is None:
    return "SKIP"
TD["new"]["s"] = TD["new"]["s"].upper()
return "MODIFY"
$$;
---
CREATE FUNCTION

CREATE TRIGGER loud BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION shout('x');
---
CREATE TRIGGER

UPDATE t SET n = 2 WHERE id = 1 RETURNING *;
---
id | s | n
1 | IT'S | 2.00
notice: 00000 ['loud', 'BEFORE', 'ROW', 'UPDATE', 't', 'public', ['x'], {'id': 1, 's': "it's", 'n': Decimal('0.25')}]
UPDATE 1

UPDATE t SET n = 2 WHERE id = 3;
---
notice: 00000 ['loud', 'BEFORE', 'ROW', 'UPDATE', 't', 'public', ['x'], {'id': 3, 's': None, 'n': None}]
UPDATE 0

# Only superusers write Python, and others may call it.

CREATE ROLE python_user;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

GRANT CREATE ON SCHEMA public TO python_user; SET ROLE python_user;
---
GRANT
SET

SET check_function_bodies = off; CREATE FUNCTION own() RETURNS int LANGUAGE plpython3u AS 'return 1';
---
42501 permission denied for language plpython3u

DO LANGUAGE plpython3u 'pass';
---
42501 permission denied for language plpython3u

SELECT factorial_of(3);
---
factorial_of
6
SELECT 1

# A body may have any indentation, or no statement.
RESET ROLE; CREATE FUNCTION on_one_line() RETURNS int LANGUAGE plpython3u AS $$ return 1 $$;
CREATE FUNCTION indented() RETURNS int LANGUAGE plpython3u AS $$
    n = 2
    return n
$$;
CREATE FUNCTION only_comment() RETURNS int LANGUAGE plpython3u AS $$ # nothing $$;
SELECT on_one_line(), indented(), only_comment();
---
RESET
CREATE FUNCTION
CREATE FUNCTION
CREATE FUNCTION
on_one_line | indented | only_comment
1 | 2 | NULL
SELECT 1
