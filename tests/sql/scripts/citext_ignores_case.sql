# CITEXT keeps its case, and ignores it in comparisons, keys and patterns.  Beside a TEXT it is a TEXT.
CREATE EXTENSION citext;
---
CREATE EXTENSION

CREATE TABLE users (email citext PRIMARY KEY, nick citext, tags citext[] UNIQUE, invited_by citext REFERENCES users ON UPDATE CASCADE);
---
CREATE TABLE

INSERT INTO users VALUES ('Ann@x.org', 'Ann', '{Red}', NULL), ('bob@x.org', 'ann', '{red,Blue}', 'ANN@X.ORG'),
    ('Çem@x.org', 'Zed', NULL, 'Bob@x.org'), ('Carl@x.org', 'bea', '{}', 'ann@x.org');
---
INSERT 0 4

INSERT INTO users VALUES ('çEM@x.org');
---
23505 duplicate key value violates unique constraint "users_pkey"
detail: Key (email)=(çEM@x.org) already exists.

INSERT INTO users VALUES ('dan@x.org', NULL, '{RED}');
---
23505 duplicate key value violates unique constraint "users_tags_key"
detail: Key (tags)=({RED}) already exists.

INSERT INTO users VALUES ('dan@x.org', NULL, NULL, 'eve@x.org');
---
23503 insert or update on table "users" violates foreign key constraint "users_invited_by_fkey"
detail: Key (invited_by)=(eve@x.org) is not present in table "users".

INSERT INTO users VALUES ('CARL@x.org', 'Bea') ON CONFLICT (email) DO UPDATE SET nick = excluded.nick RETURNING email, nick;
---
email | nick
Carl@x.org | Bea
INSERT 0 1

SELECT email FROM users ORDER BY email;
---
email
Ann@x.org
bob@x.org
Carl@x.org
Çem@x.org
SELECT 4

SELECT email FROM users WHERE email >= 'B' AND email < 'D' ORDER BY email DESC;
---
email
Carl@x.org
bob@x.org
SELECT 2

SELECT email = 'ANN@X.ORG', email = 'ANN@X.ORG'::text, email::text = 'ann@x.org', email = 'ann@x.org'::varchar, email IN ('a', 'ANN@x.org'),
    email = ANY ('{ANN@x.org}'), 'RED' = ANY (tags), tags @> '{rED}', array_position(tags, 'red') FROM users WHERE email = 'ann@X.org';
---
?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column? | array_position
t | f | f | f | t | t | t | t | 1
SELECT 1

SELECT count(*) FROM users WHERE email = 'ann@x.org'::text;
---
count
0
SELECT 1

SELECT lower(nick), count(*) FROM (SELECT nick FROM users GROUP BY nick) g GROUP BY 1 ORDER BY 1;
---
lower | count
ann | 1
bea | 1
zed | 1
SELECT 3

SELECT count(DISTINCT nick), lower(min(nick)), max(nick), pg_typeof(max(nick)), greatest('a'::citext, 'B'), nullif('a'::citext, 'A') FROM users;
---
count | lower | max | pg_typeof | greatest | nullif
3 | ann | Zed | citext | B | NULL
SELECT 1

SELECT email, rank() OVER (ORDER BY nick), count(*) OVER (PARTITION BY nick) FROM users ORDER BY 1;
---
email | rank | count
Ann@x.org | 1 | 2
bob@x.org | 1 | 2
Carl@x.org | 3 | 1
Çem@x.org | 4 | 1
SELECT 4

SELECT u.email, i.email FROM users u JOIN users i ON i.email = u.invited_by ORDER BY 1;
---
email | email
bob@x.org | Ann@x.org
Carl@x.org | Ann@x.org
Çem@x.org | bob@x.org
SELECT 3

SELECT email FROM users WHERE email NOT IN (SELECT invited_by FROM users WHERE invited_by IS NOT NULL) ORDER BY 1;
---
email
Carl@x.org
Çem@x.org
SELECT 2

SELECT email FROM users EXCEPT SELECT invited_by FROM users ORDER BY 1;
---
email
Carl@x.org
Çem@x.org
SELECT 2

SELECT count(*) FROM (SELECT email FROM users UNION SELECT invited_by FROM users) u;
---
count
5
SELECT 1

SELECT mode() WITHIN GROUP (ORDER BY nick) = 'ANN', percentile_disc(1) WITHIN GROUP (ORDER BY nick) FROM users;
---
?column? | percentile_disc
t | Zed
SELECT 1

# DuckDB cannot compare the keys of a recursion, so the row executor takes over.
WITH RECURSIVE r(a) AS (SELECT 'a'::citext UNION SELECT upper(a)::citext FROM r) SELECT * FROM r;
---
a
a
SELECT 1

SELECT email LIKE 'ann%', email NOT LIKE 'ANN%', email ILIKE 'aNN%', email ~ '^ann', email !~ 'X', email SIMILAR TO 'ann%', email LIKE 'ann%'::text,
    email LIKE 'a!nn%' ESCAPE '!', email LIKE ANY (ARRAY['ann%']), email::text LIKE 'ann%' FROM users WHERE email = 'ann@x.org';
---
?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column?
t | f | t | t | f | t | t | t | t | f
SELECT 1

SELECT strpos(email, 'NN'), replace(email, 'X.O', '-'), split_part(email, 'X', 2), translate(email, 'aN', '12'), regexp_replace(email, 'N', '_', 'g'),
    regexp_replace(email, 'N', '_', 'c'), regexp_match(email, '(a)(N)'), regexp_split_to_array(email, 'X') FROM users WHERE email = 'ann@x.org';
---
strpos | replace | split_part | translate | regexp_replace | regexp_replace | regexp_match | regexp_split_to_array
2 | Ann@-rg | .org | 122@x.org | A__@x.org | Ann@x.org | {A,n} | {Ann@,.org}
SELECT 1

SELECT regexp_matches('aAb'::citext, 'a', 'g'), regexp_split_to_table('aXbxc'::citext, 'x');
---
regexp_matches | regexp_split_to_table
{a} | a
{A} | b
NULL | c
SELECT 3

SELECT pg_typeof(email || 'a'), pg_typeof(lower(email)), pg_typeof(coalesce(email, 'a')), pg_typeof(coalesce(email, 'a'::text)), length(email),
    to_jsonb(email), '12'::citext::int, 12::citext, true::citext, 'a '::char(3)::citext, email::varchar(3) FROM users WHERE email = 'ann@x.org';
---
pg_typeof | pg_typeof | pg_typeof | pg_typeof | length | to_jsonb | int4 | citext | citext | citext | email
text | text | citext | text | 9 | "Ann@x.org" | 12 | 12 | true | a | Ann
SELECT 1

UPDATE users SET email = 'ANN@x.org' WHERE email = 'ann@x.org';
---
UPDATE 1

DELETE FROM users WHERE email = 'BOB@X.ORG';
---
23503 update or delete on table "users" violates foreign key constraint "users_invited_by_fkey" on table "users"
detail: Key (email)=(bob@x.org) is still referenced from table "users".

# A change of the type builds the keys again.
CREATE TABLE words (word text PRIMARY KEY, other varchar(9) UNIQUE);
---
CREATE TABLE

INSERT INTO words VALUES ('a', 'a'), ('B', 'A');
---
INSERT 0 2

ALTER TABLE words ALTER other TYPE citext;
---
23505 could not create unique index "words_other_key"
detail: Key (other)=(a) is duplicated.

ALTER TABLE words ALTER word TYPE citext;
---
ALTER TABLE

SELECT word FROM words WHERE word < 'c' ORDER BY word;
---
word
a
B
SELECT 2

CREATE INDEX ON words (word citext_pattern_ops);
---
CREATE INDEX

SELECT data_type, udt_schema, udt_name FROM information_schema.columns WHERE table_name = 'words' ORDER BY 3;
---
data_type | udt_schema | udt_name
USER-DEFINED | public | citext
character varying | pg_catalog | varchar
SELECT 2

# Dumps name the schema of its operators and functions, because PostgreSQL would otherwise take those of TEXT.
SELECT word OPERATOR(public.=) 'A', word OPERATOR(public.!~~) 'A%', word OPERATOR(pg_catalog.!~) 'a', public.strpos(word, 'A') FROM words WHERE word = 'a';
---
?column? | ?column? | ?column? | strpos
t | f | f | 1
SELECT 1

CREATE VIEW matches AS SELECT word = 'a' AS a, word NOT LIKE 'a' AS b, word !~ 'a' AS c, word IN ('a', 'b') AS d, word BETWEEN 'a' AND 'b' AS e,
    replace(word, 'a', 'b') AS f, word = 'a'::text AS g, (SELECT max(w.word) FROM words w) AS h FROM words;
---
CREATE VIEW

SET search_path = '';
---
SET

SELECT regexp_replace(pg_get_viewdef('public.matches'), '\s+', ' ', 'g');
---
regexp_replace
 SELECT (words.word OPERATOR(public.=) 'a'::public.citext) AS a, (words.word OPERATOR(public.!~~) 'a'::public.citext) AS b, (words.word OPERATOR(public.!~) 'a'::public.citext) AS c, (words.word OPERATOR(public.=) ANY (ARRAY['a'::public.citext, 'b'::public.citext])) AS d, ((words.word OPERATOR(public.>=) 'a'::public.citext) AND (words.word OPERATOR(public.<=) 'b'::public.citext)) AS e, public.replace(words.word, 'a'::public.citext, 'b'::public.citext) AS f, (words.word = 'a'::text) AS g, ( SELECT public.max(w.word) AS max FROM public.words w) AS h FROM public.words;
SELECT 1
