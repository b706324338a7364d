SELECT 'a\101' AS text;
---
text
a\101
SELECT 1

CREATE TABLE t (a text DEFAULT '\d' CHECK (a <> '\x')); SET standard_conforming_strings = off;
---
CREATE TABLE
SET

# The same text now means something else.
SELECT 'a\101' AS text;
---
text
aA
SELECT 1

SELECT 'it\'s; -- \\' AS a, text'\x41' AS b, N'\102' AS c, $$\101$$ AS "\d", E'\103' AS e /* '\' */;
---
a | b | c | \d | e
it's; -- \ | A | B | \101 | C
SELECT 1

SELECT U&'\0041';
---
0A000 unsafe use of string constant with Unicode escapes
detail: Such constants cannot be used while standard_conforming_strings is off.

SELECT 'open\';
---
42601 unterminated quoted string

# Definitions keep their meaning, and are shown so that this session can send them back.
INSERT INTO t DEFAULT VALUES RETURNING a, quote_literal(a), format('%L', a);
---
a | quote_literal | format
\d | E'\\d' | E'\\d'
INSERT 0 1

SELECT pg_get_expr(adbin, adrelid), pg_get_constraintdef(c.oid) FROM pg_attrdef JOIN pg_constraint c ON conrelid = adrelid;
---
pg_get_expr | pg_get_constraintdef
'\\d'::text | CHECK ((a <> '\\x'::text))
SELECT 1

CREATE VIEW v AS SELECT '\101\\' AS a; CREATE FUNCTION f() RETURNS text LANGUAGE plpgsql AS $$ BEGIN RETURN '\101'; END $$; SELECT f();
---
CREATE VIEW
CREATE FUNCTION
f
A
SELECT 1

CREATE FUNCTION run(query text, OUT answer text) LANGUAGE plpgsql AS $$ BEGIN EXECUTE query INTO answer; END $$; SELECT run($$SELECT '\101'$$);
---
CREATE FUNCTION
run
A
SELECT 1

DO $$ BEGIN RAISE '\101'; END $$;
---
P0001 A

RESET standard_conforming_strings;
---
RESET

DO $$ BEGIN RAISE '\101'; END $$;
---
P0001 \101

SELECT a, f(), run($$SELECT '\101'$$) FROM v;
---
a | f | run
A\ | A | \101
SELECT 1
