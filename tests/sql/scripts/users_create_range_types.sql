# A range type comes with its multirange.
CREATE SCHEMA app;
---
CREATE SCHEMA

CREATE TYPE timerange AS RANGE (subtype = time);
---
CREATE TYPE

CREATE TYPE app.words AS RANGE (subtype = text, collation = "C", multirange_type_name = lists);
---
CREATE TYPE

CREATE TYPE floatrange AS RANGE (subtype = float8, subtype_diff = float8mi);
---
CREATE TYPE

CREATE TYPE timemultirange AS RANGE (subtype = int);
---
42710 type "timemultirange" already exists

CREATE TYPE nothing AS RANGE (collation = "C");
---
42601 type attribute "subtype" is required

CREATE TYPE documents AS RANGE (subtype = json);
---
42704 data type json has no default operator class for access method "btree"

CREATE TABLE shifts (hours timerange PRIMARY KEY, names app.words, breaks timemultirange, sizes floatrange[]);
---
CREATE TABLE

INSERT INTO shifts VALUES ('[9:00,17:00)', '(" a ""b","z,\\"]', '{[12:00,12:30),[12:30,13:00]}', ARRAY[floatrange(0.5, 'NaN')]), (timerange('6:00', NULL), app.words('', 'b'), timemultirange(), '{empty}');
---
INSERT 0 2

CREATE INDEX ON shifts USING gist (hours);
---
CREATE INDEX

SELECT *, lower(names), hours @> '8:00'::time AS early, hours::timemultirange - breaks AS working, names::text::app.words AS again, array_to_string(sizes, ' '), sizes::text AS as_text FROM shifts ORDER BY hours;
---
hours | names | breaks | sizes | lower | early | working | again | array_to_string | as_text
[06:00:00,) | ["",b) | {} | {empty} |  | t | {[06:00:00,)} | ["",b) | empty | {empty}
[09:00:00,17:00:00) | (" a ""b","z,\\"] | {[12:00:00,13:00:00]} | {"[0.5,NaN)"} |  a "b | f | {[09:00:00,12:00:00),(13:00:00,17:00:00)} | (" a ""b","z,\\"] | [0.5,NaN) | {"[0.5,NaN)"}
SELECT 2

SELECT range_agg(names), pg_typeof(range_agg(names))::text, count(DISTINCT hours), jsonb_agg(sizes ORDER BY hours) FROM shifts WHERE hours && '[10:00,11:00)';
---
range_agg | pg_typeof | count | jsonb_agg
{["","z,\\"]} | lists | 2 | [["empty"], ["[0.5,NaN)"]]
SELECT 1

SELECT hours && floatrange(1, 2) FROM shifts;
---
42883 operator does not exist: timerange && floatrange
hint: cast the operands to types that the operator takes

SELECT hours::lists FROM shifts;
---
42846 cannot cast type timerange to lists

CREATE VIEW mornings AS SELECT hours * '(,12:00)' AS hours FROM shifts;
---
CREATE VIEW

CREATE FUNCTION width(r anyrange) RETURNS anyelement LANGUAGE sql AS 'SELECT upper(r) - lower(r)';
---
CREATE FUNCTION

SELECT width(floatrange(1, 2.5));
---
width
1.5
SELECT 1

# Columns and views follow a new name, and keep the type from being dropped.
ALTER TYPE timerange RENAME TO hours;
---
ALTER TYPE

ALTER TYPE timemultirange SET SCHEMA app;
---
ALTER TYPE

SELECT hours, pg_typeof(hours)::text AS one, multirange(hours) FROM mornings ORDER BY 1;
---
hours | one | multirange
[06:00:00,12:00:00) | hours | {[06:00:00,12:00:00)}
[09:00:00,12:00:00) | hours | {[09:00:00,12:00:00)}
SELECT 2

SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'shifts'::regclass AND attnum > 0 ORDER BY attnum;
---
attname | format_type
hours | hours
names | app.words
breaks | app.timemultirange
sizes | floatrange[]
SELECT 4

SELECT typname, typtype, typcategory, rngsubtype::regtype::text AS sub, rngmultitypid::regtype::text AS multi, rngcanonical::text FROM pg_type JOIN pg_range ON rngtypid = oid WHERE oid > 16000 ORDER BY 1;
---
typname | typtype | typcategory | sub | multi | rngcanonical
floatrange | r | R | double precision | floatmultirange | -
hours | r | R | time without time zone | app.timemultirange | -
words | r | R | text | lists | -
SELECT 3

DROP TYPE lists;
---
2BP01 cannot drop type lists because type app.words requires it
hint: You can drop type app.words instead.

DROP TYPE floatrange;
---
2BP01 cannot drop type floatrange because other objects depend on it
detail: column sizes of table shifts depends on type floatrange
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP TYPE app.words CASCADE;
---
notice: 00000 drop cascades to column names of table shifts
DROP TYPE

SELECT '{}'::lists;
---
42704 type "lists" does not exist

SELECT * FROM shifts ORDER BY 1;
---
hours | breaks | sizes
[06:00:00,) | {} | {empty}
[09:00:00,17:00:00) | {[12:00:00,13:00:00]} | {"[0.5,NaN)"}
SELECT 2

# A stored text would not follow a new name of the constructor.
CREATE VIEW made AS SELECT floatrange(1, 2);
---
0A000 floatrange(...) is not supported in a view, an index, a constraint or a default
hint: Write a constant as '[...]'::floatrange, or call a function that makes the value.

CREATE TYPE nested AS RANGE (subtype = int[]);
---
0A000 a range of integer[] is not supported
hint: Use a built-in type of single values.
