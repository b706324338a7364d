# Enums are ordered as they are declared, also in keys.

CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy');
---
CREATE TYPE

CREATE TABLE person (id INT PRIMARY KEY, m mood NOT NULL DEFAULT 'ok', n mood, CHECK (m <> 'ok' OR n IN ('ok'::mood, 'happy')));
---
CREATE TABLE

INSERT INTO person VALUES (1,'happy',null),(2,'sad','ok'),(3,default,'happy');
---
INSERT 0 3

INSERT INTO person (id, m) VALUES (4, 'nope');
---
22P02 invalid input value for enum mood: "nope"

SELECT m, m::text AS t, n, m < n FROM person WHERE m > 'sad' OR n = 'ok' ORDER BY m;
---
m | t | n | ?column?
sad | sad | ok | t
ok | ok | happy | t
happy | happy | NULL | NULL
SELECT 3

SELECT min(m), max(m), enum_first(min(m)), enum_last(NULL::mood), pg_typeof(min(m)), to_jsonb(max(m)) FROM person;
---
min | max | enum_first | enum_last | pg_typeof | to_jsonb
sad | happy | sad | happy | mood | "happy"
SELECT 1

SELECT m = 'sad'::text FROM person;
---
42883 operator does not exist: mood = text
hint: cast one of the operands

CREATE TABLE colour (k mood PRIMARY KEY, v TEXT);
---
CREATE TABLE

INSERT INTO colour SELECT m, 'c' || m FROM person;
---
INSERT 0 3

SELECT v FROM colour WHERE k >= 'ok' ORDER BY k DESC;
---
v
chappy
cok
SELECT 2

# ALTER TYPE changes neither rows nor the order of the others.

ALTER TYPE mood ADD VALUE 'so' BEFORE 'ok';
---
ALTER TYPE

ALTER TYPE mood ADD VALUE IF NOT EXISTS 'so';
---
notice: 42710 enum label "so" already exists, skipping
ALTER TYPE

ALTER TYPE mood ADD VALUE 'x' AFTER 'y';
---
22023 "y" is not an existing enum label

BEGIN;
---
BEGIN

ALTER TYPE mood ADD VALUE 'great';
---
ALTER TYPE

INSERT INTO colour VALUES ('so', 'new'), ('great', 'new');
---
INSERT 0 2

COMMIT;
---
COMMIT

ALTER TYPE mood RENAME VALUE 'ok' TO 'fine';
---
ALTER TYPE

ALTER TYPE mood RENAME TO feeling;
---
ALTER TYPE

SELECT * FROM colour ORDER BY k;
---
k | v
sad | csad
so | new
fine | cok
happy | chappy
great | new
SELECT 5

SELECT typname, enumlabel, enumsortorder FROM pg_enum JOIN pg_type ON enumtypid = pg_type.oid ORDER BY enumsortorder;
---
typname | enumlabel | enumsortorder
feeling | sad | 1
feeling | so | 2
feeling | fine | 3
feeling | happy | 4
feeling | great | 5
SELECT 5

SELECT column_name, data_type, udt_name FROM information_schema.columns WHERE table_name = 'colour';
---
column_name | data_type | udt_name
k | USER-DEFINED | feeling
v | text | text
SELECT 2

SELECT format_type(atttypid, atttypmod), atttypid::regtype FROM pg_attribute WHERE attrelid = 'colour'::regclass AND attname = 'k';
---
format_type | atttypid
feeling | feeling
SELECT 1

SHOW CREATE DATABASE;
---
object_type | schema_name | object_name | create_statement
type | public | feeling | CREATE TYPE feeling AS ENUM ('sad', 'so', 'fine', 'happy', 'great')
table | public | colour | CREATE TABLE colour (
    k feeling NOT NULL,
    v text,
    CONSTRAINT colour_pkey PRIMARY KEY (k)
)
table | public | person | CREATE TABLE person (
    id integer NOT NULL,
    m feeling NOT NULL DEFAULT 'fine'::public.feeling,
    n feeling,
    CONSTRAINT person_pkey PRIMARY KEY (id),
    CONSTRAINT person_check CHECK (m <> 'fine'::public.feeling OR n IN ('fine'::public.feeling, 'happy'::public.feeling))
)
SHOW

DROP TYPE feeling;
---
2BP01 cannot drop type feeling because other objects depend on it
detail: column n of table person depends on type feeling
column m of table person depends on type feeling
column k of table colour depends on type feeling
hint: Use DROP ... CASCADE to drop the dependent objects too.

CREATE SCHEMA s;
---
CREATE SCHEMA

CREATE TYPE s.feeling AS ENUM ('a');
---
CREATE TYPE

SELECT 'a'::s.feeling, 'sad'::feeling;
---
feeling | feeling
a | sad
SELECT 1

DROP SCHEMA s;
---
2BP01 cannot drop schema s because other objects depend on it
detail: type s.feeling depends on schema s
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP SCHEMA s CASCADE;
---
notice: 00000 drop cascades to type s.feeling
DROP SCHEMA

DROP TYPE IF EXISTS s.feeling;
---
notice: 00000 schema "s" does not exist, skipping
DROP TYPE

CREATE TYPE span AS RANGE (subtype = int);
---
CREATE TYPE

INSERT INTO person (id, n) VALUES (9, 'happy') RETURNING *;
---
id | m | n
9 | fine | happy
INSERT 0 1

# Arrays of enums.

CREATE TABLE week (id INT PRIMARY KEY, moods feeling[]);
---
CREATE TABLE

INSERT INTO week VALUES (1, ARRAY['sad', 'happy']::feeling[]) RETURNING moods, 'sad' = ANY(moods), enum_range('fine'::feeling, NULL), to_json(moods);
---
moods | ?column? | enum_range | to_json
{sad,happy} | t | {fine,happy,great} | ["sad","happy"]
INSERT 0 1

# A partial index may name the type of its column.

CREATE TYPE work_state AS ENUM ('new', 'done');
---
CREATE TYPE

CREATE TABLE work (id INT PRIMARY KEY, state work_state);
---
CREATE TABLE

CREATE INDEX ON work (id) WHERE state = 'new'::public.work_state;
---
CREATE INDEX

INSERT INTO work VALUES (1, 'new'), (2, 'done');
---
INSERT 0 2

SELECT * FROM work WHERE state = 'new';
---
id | state
1 | new
SELECT 1
