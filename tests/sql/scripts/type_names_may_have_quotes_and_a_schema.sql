# asyncpg writes the types of parameters in this way.
SELECT pg_typeof(1::"pg_catalog"."int4") AS a, pg_typeof('x'::pg_catalog."text") AS b, 'abc'::"pg_catalog"."varchar"(2) AS c;
---
a | b | c
integer | text | ab
SELECT 1

CREATE TYPE "Mood" AS ENUM ('calm');
SELECT pg_typeof('{1}'::"pg_catalog"."_int4") AS a, pg_typeof(NULL::"_char") AS b, pg_typeof('{calm}'::"_Mood") AS c;
---
CREATE TYPE
a | b | c
integer[] | "char"[] | "Mood"[]
SELECT 1

# A user's type does not hide one of pg_catalog.
CREATE TYPE uuid AS ENUM ('a');
CREATE TABLE t (a pg_catalog."uuid", b "pg_catalog"."timestamp"[]);
SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0 ORDER BY attnum;
---
CREATE TYPE
CREATE TABLE
format_type
uuid
timestamp without time zone[]
SELECT 2

SELECT 'calm'::pg_catalog."Mood";
---
42704 type "Mood" does not exist

SELECT 1::public."No";
---
42704 type "public.No" does not exist

# The name of the database may come first.
CREATE TYPE side AS ENUM ('left');
---
CREATE TYPE

SELECT 'left'::defaultdb.public.side;
---
side
left
SELECT 1
