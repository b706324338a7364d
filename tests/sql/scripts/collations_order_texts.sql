# A column's collation orders its keys, comparisons, sorts and aggregates.
CREATE TABLE words (de text COLLATE "de-x-icu" PRIMARY KEY, sv varchar(9) DEFAULT 'x' COLLATE pg_catalog."sv-x-icu", c text COLLATE "C", plain text);
---
CREATE TABLE

INSERT INTO words SELECT w, w, w, w FROM unnest('{Zoo,äpfel,apfel,Apfel,Bär,öl,zebra}'::text[]) w;
---
INSERT 0 7

SELECT string_agg(de, ' ' ORDER BY de), string_agg(sv, ' ' ORDER BY sv), string_agg(c, ' ' ORDER BY c), string_agg(c, ' ' ORDER BY de COLLATE "C") FROM words;
---
string_agg | string_agg | string_agg | string_agg
apfel Apfel äpfel Bär öl zebra Zoo | apfel Apfel Bär zebra Zoo äpfel öl | Apfel Bär Zoo apfel zebra äpfel öl | Apfel Bär Zoo apfel zebra äpfel öl
SELECT 1

SELECT de FROM words WHERE de > 'apfel' AND de < 'P' ORDER BY de DESC;
---
de
öl
Bär
äpfel
Apfel
SELECT 4

SELECT de FROM words WHERE de > 'apfel' COLLATE "C" ORDER BY de COLLATE "default";
---
de
zebra
äpfel
öl
SELECT 3

SELECT plain FROM words WHERE plain COLLATE "de-x-icu" < 'b' ORDER BY plain COLLATE "en-US-x-icu" LIMIT 2;
---
plain
apfel
Apfel
SELECT 2

SELECT min(de), max(de), max(sv), max(c), max(plain COLLATE "und-x-icu"), max(de || 'x'), max(lower(de)), max(de::varchar(2)), max(coalesce(plain, de)) FROM words;
---
min | max | max | max | max | max | max | max | max
apfel | Zoo | öl | öl | Zoo | Zoox | zoo | Zo | Zoo
SELECT 1

SELECT de, de < 'B', de BETWEEN 'a' AND 'b', greatest(de, 'b'), de < ANY ('{B}'), ARRAY[de] < '{B}', (de, 1) < ('B', 1), de < plain || 'a' FROM words WHERE de = 'äpfel';
---
de | ?column? | ?column? | greatest | ?column? | ?column? | ?column? | ?column?
äpfel | t | t | b | t | t | t | t
SELECT 1

SELECT sv, count(*), rank() OVER (ORDER BY sv) FROM words GROUP BY sv ORDER BY sv;
---
sv | count | rank
apfel | 1 | 1
Apfel | 1 | 2
Bär | 1 | 3
zebra | 1 | 4
Zoo | 1 | 5
äpfel | 1 | 6
öl | 1 | 7
SELECT 7

SELECT DISTINCT upper(sv) FROM words ORDER BY 1;
---
upper
APFEL
BÄR
ZEBRA
ZOO
ÄPFEL
ÖL
SELECT 6

SELECT w FROM (SELECT plain COLLATE "de-x-icu" AS w FROM words UNION SELECT 'c') u ORDER BY w;
---
w
apfel
Apfel
äpfel
Bär
c
öl
zebra
Zoo
SELECT 8

SELECT a.de FROM words a JOIN words b ON a.de = b.plain WHERE a.de IN (SELECT plain FROM words) AND a.de LIKE '_p%' ORDER BY 1;
---
de
apfel
Apfel
äpfel
SELECT 3

SELECT upper('iß' COLLATE "tr-x-icu"), lower('I' COLLATE "tr-x-icu"), initcap('ijs vrij' COLLATE "nl-x-icu"), 'a '::char(3) COLLATE "de-x-icu" < 'B';
---
upper | lower | initcap | ?column?
İSS | ı | IJs Vrij | t
SELECT 1

# An explicit collation wins.  Two implicit ones conflict once a value is compared.
SELECT count(*) FROM words WHERE de < sv;
---
42P22 could not determine which collation to use for string comparison
hint: Use the COLLATE clause to set the collation explicitly.

SELECT count(*) FROM words WHERE de = sv;
---
42P22 could not determine which collation to use for string comparison
hint: Use the COLLATE clause to set the collation explicitly.

SELECT count(*) FROM words WHERE de COLLATE "C" <= sv;
---
count
7
SELECT 1

SELECT count(*) FROM words WHERE de COLLATE "C" < sv COLLATE "sv-x-icu";
---
42P21 collation mismatch between explicit collations "C" and "sv-x-icu"

SELECT de || sv, (de || sv) COLLATE "C" < 'a', CASE WHEN true THEN de ELSE sv COLLATE "C" END < 'a' FROM words WHERE de = 'Zoo';
---
?column? | ?column? | ?column?
ZooZoo | t | t
SELECT 1

SELECT max(de || sv) FROM words;
---
42P22 could not determine which collation to use for string comparison
hint: Use the COLLATE clause to set the collation explicitly.

CREATE TABLE pairs AS SELECT de || sv AS pair FROM words;
---
42P22 no collation was derived for column "pair" with collatable type text
hint: Use the COLLATE clause to set the collation explicitly.

SELECT 1 COLLATE "C";
---
42804 collations are not supported by type integer

SELECT 'a' COLLATE "xx-x-icu";
---
42704 collation "xx-x-icu" for encoding "UTF8" does not exist

CREATE TABLE numbers (n int COLLATE "C");
---
42804 collations are not supported by type integer

SELECT de FROM words UNION SELECT sv FROM words;
---
42P21 collation mismatch between implicit collations
hint: You can choose the collation by applying the COLLATE clause to one or both expressions.

SELECT max(w) FROM (SELECT de COLLATE "C" FROM words UNION SELECT sv FROM words) u(w);
---
max
öl
SELECT 1

SELECT COLLATION FOR (de), COLLATION FOR (plain), COLLATION FOR (de || sv) FROM words WHERE de = 'Zoo';
---
pg_collation_for | pg_collation_for | pg_collation_for
"de-x-icu" | "default" | NULL
SELECT 1

# Copies of a table and the arguments of functions keep it.
CREATE TABLE copied (LIKE words);
---
CREATE TABLE

CREATE FUNCTION is_less(text, text) RETURNS bool LANGUAGE plpgsql AS $$ BEGIN RETURN $1 < $2; END $$;
---
CREATE FUNCTION

INSERT INTO copied SELECT * FROM words WHERE de = 'apfel' RETURNING is_less(de, 'B'), is_less(plain, 'B');
---
is_less | is_less
t | f
INSERT 0 1

# An index can have another collation than its column.
CREATE INDEX by_swedish ON words (plain COLLATE "sv-x-icu" DESC);
---
CREATE INDEX

CREATE INDEX ON words (de COLLATE "C");
---
CREATE INDEX

CREATE INDEX ON words (sv);
---
CREATE INDEX

SELECT plain FROM words WHERE plain COLLATE "sv-x-icu" > 'z' ORDER BY plain COLLATE "sv-x-icu";
---
plain
zebra
Zoo
äpfel
öl
SELECT 4

SELECT de FROM words WHERE de COLLATE "C" < 'a' ORDER BY de COLLATE "C";
---
de
Apfel
Bär
Zoo
SELECT 3

SELECT de FROM words WHERE sv > 'z' COLLATE "de-x-icu" ORDER BY de;
---
de
zebra
Zoo
SELECT 2

ALTER TABLE words ALTER de TYPE text COLLATE "sv-x-icu", ALTER sv TYPE varchar(9);
---
ALTER TABLE

SELECT de FROM words WHERE de > 'z' ORDER BY de;
---
de
zebra
Zoo
äpfel
öl
SELECT 4

SELECT de FROM words WHERE sv < 'a' ORDER BY de;
---
de
Apfel
Bär
Zoo
SELECT 3

# Under a nondeterministic collation different texts can be equal.
CREATE COLLATION ci (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
---
CREATE COLLATION

CREATE COLLATION IF NOT EXISTS "ci" (locale="und-u-ks-level2", provider="icu", deterministic=false);
---
notice: 42710 collation "ci" already exists, skipping
CREATE COLLATION

CREATE SCHEMA app;
---
CREATE SCHEMA

CREATE COLLATION app.numbers (provider = icu, locale = 'en@colNumeric=yes');
---
CREATE COLLATION

CREATE COLLATION german FROM "de-x-icu";
---
CREATE COLLATION

CREATE COLLATION bad (provider = libc, locale = 'C', deterministic = false);
---
0A000 nondeterministic collations not supported with this provider

CREATE COLLATION bad (provider = icu);
---
42P17 parameter "locale" must be specified

CREATE DOMAIN page AS text COLLATE "app"."numbers" CHECK (VALUE COLLATE app.numbers < 'f100');
---
CREATE DOMAIN

CREATE TYPE person AS (name text COLLATE ci, age int);
---
CREATE TYPE

CREATE TABLE accounts (name text COLLATE public.ci PRIMARY KEY, boss text COLLATE ci REFERENCES accounts, page page, who person UNIQUE, tags text[] COLLATE ci);
---
CREATE TABLE

INSERT INTO accounts VALUES ('Ann', NULL, 'f10', ('Ann', 1), '{A}'), ('bob', 'ANN', 'f9', ('Bob', 1), '{b}'), ('Änn', 'ann', 'f9', NULL, NULL);
---
INSERT 0 3

INSERT INTO accounts VALUES ('BOB');
---
23505 duplicate key value violates unique constraint "accounts_pkey"
detail: Key (name)=(BOB) already exists.

INSERT INTO accounts (name, who) VALUES ('Cy', ('ANN', 1));
---
23505 duplicate key value violates unique constraint "accounts_who_key"
detail: Key (who)=((ANN,1)) already exists.

INSERT INTO accounts (name, page) VALUES ('Cy', 'f101');
---
23514 value for domain page violates check constraint "page_check"

DELETE FROM accounts WHERE name = 'ANN';
---
23503 update or delete on table "accounts" violates foreign key constraint "accounts_boss_fkey" on table "accounts"
detail: Key (name)=(Ann) is still referenced from table "accounts".

SELECT name, name = 'ANN' COLLATE "C", name IN ('ANN', 'x'), 'a' = ANY (tags), tags = '{a}', (who).name = 'ann' FROM accounts WHERE name = 'aNN';
---
name | ?column? | ?column? | ?column? | ?column? | ?column?
Ann | f | t | t | t | t
SELECT 1

SELECT name, page FROM accounts ORDER BY page, name;
---
name | page
Änn | f9
bob | f9
Ann | f10
SELECT 3

SELECT count(DISTINCT boss), count(DISTINCT boss COLLATE "C"), (SELECT count(*) FROM (SELECT FROM accounts GROUP BY boss) g) FROM accounts;
---
count | count | count
1 | 2 | 2
SELECT 1

SELECT a.name, b.name FROM accounts a JOIN accounts b ON a.boss = b.name ORDER BY 1;
---
name | name
Änn | Ann
bob | Ann
SELECT 2

SELECT name FROM accounts a JOIN (VALUES ('BOB')) v(n) ON n = name WHERE name IN (SELECT upper(n));
---
name
bob
SELECT 1

SELECT name FROM accounts WHERE name LIKE 'a%';
---
0A000 nondeterministic collations are not supported for LIKE
hint: Add COLLATE "default".

SELECT name FROM accounts WHERE name COLLATE "default" LIKE 'A%';
---
name
Ann
SELECT 1

# Stored expressions follow a collation's name, and keep it from being dropped.
CREATE VIEW sorted AS SELECT plain COLLATE german AS word FROM words;
---
CREATE VIEW

CREATE UNIQUE INDEX by_number ON words ((c COLLATE app.numbers));
---
CREATE INDEX

INSERT INTO words VALUES ('new', '', 'Zoo') ON CONFLICT (c) DO NOTHING;
---
INSERT 0 0

ALTER COLLATION german RENAME TO deutsch;
---
ALTER COLLATION

ALTER COLLATION deutsch SET SCHEMA app;
---
ALTER COLLATION

COMMENT ON COLLATION app.deutsch IS 'as in dictionaries';
---
COMMENT

SELECT max(word), pg_get_viewdef('sorted') LIKE '%COLLATE app.deutsch%' FROM sorted;
---
max | ?column?
Zoo | t
SELECT 1

SELECT table_name, column_name, collation_schema, collation_name FROM information_schema.columns
    WHERE table_schema = 'public' AND collation_name IS NOT NULL ORDER BY 1, 2;
---
table_name | column_name | collation_schema | collation_name
accounts | boss | public | ci
accounts | name | public | ci
accounts | page | app | numbers
accounts | tags | public | ci
copied | c | pg_catalog | C
copied | de | pg_catalog | de-x-icu
copied | sv | pg_catalog | sv-x-icu
sorted | word | app | deutsch
words | c | pg_catalog | C
words | de | pg_catalog | sv-x-icu
SELECT 10

SELECT collname, collprovider, collisdeterministic, colliculocale FROM pg_collation c
    WHERE c.oid IN (SELECT attcollation FROM pg_attribute WHERE attrelid IN ('words'::regclass, 'sorted'::regclass, 'accounts'::regclass)) ORDER BY 1;
---
collname | collprovider | collisdeterministic | colliculocale
C | c | t | NULL
ci | i | f | und-u-ks-level2
default | d | t | NULL
deutsch | i | t | de
numbers | i | t | en@colNumeric=yes
sv-x-icu | i | t | sv
SELECT 6

DROP COLLATION app.deutsch;
---
2BP01 cannot drop collation app.deutsch because other objects depend on it
detail: view sorted depends on collation app.deutsch
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP COLLATION app.numbers;
---
2BP01 cannot drop collation app.numbers because other objects depend on it
detail: index by_number depends on collation app.numbers
type page depends on collation app.numbers
column page of table accounts depends on collation app.numbers
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP COLLATION app.deutsch, app.numbers CASCADE;
---
notice: 00000 drop cascades to 4 other objects
DETAIL:  drop cascades to index by_number
drop cascades to type page
drop cascades to column page of table accounts
drop cascades to view sorted
DROP COLLATION

DROP COLLATION IF EXISTS app.deutsch;
---
notice: 00000 collation "app.deutsch" for encoding "UTF8" does not exist, skipping
DROP COLLATION

SELECT * FROM accounts WHERE name = 'BOB';
---
name | boss | who | tags
bob | ANN | (Bob,1) | {b}
SELECT 1

# An index with a collation holds NULL.
CREATE TABLE nicknames (id int PRIMARY KEY, name text COLLATE "de-x-icu" UNIQUE);
---
CREATE TABLE

INSERT INTO nicknames VALUES (1, NULL), (2, NULL), (3, 'ä');
---
INSERT 0 3

DELETE FROM nicknames WHERE name IS NULL;
---
DELETE 2
