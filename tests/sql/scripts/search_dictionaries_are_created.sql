CREATE EXTENSION unaccent; CREATE SCHEMA s; CREATE ROLE ann LOGIN;
   CREATE TEXT SEARCH DICTIONARY stems (TEMPLATE = snowball, Language = english);
   CREATE TEXT SEARCH DICTIONARY s.stops (TEMPLATE = pg_catalog.simple, STOPWORDS = german, ACCEPT = false);
   CREATE TEXT SEARCH DICTIONARY plain (TEMPLATE = public.unaccent, RULES = 'unaccent');
---
CREATE EXTENSION
CREATE SCHEMA
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE TEXT SEARCH DICTIONARY
CREATE TEXT SEARCH DICTIONARY
CREATE TEXT SEARCH DICTIONARY

SELECT ts_lexize('stems', 'The') a, ts_lexize('stems'::regdictionary, 'Cats') b, ts_lexize('s.stops', 'und') c, ts_lexize('s.stops', 'x') d,
   unaccent('plain', 'é') e, unaccent('public.unaccent'::regdictionary, 'é') f;
---
a | b | c | d | e | f
{the} | {cat} | {} | NULL | e | e
SELECT 1

SELECT oid::regdictionary, dictinitoption, ts_lexize(oid::regdictionary, 'the'), pg_ts_dict_is_visible(oid) FROM pg_ts_dict
   WHERE dictname IN ('stems', 'stops', 'plain', 'english_stem') ORDER BY dictname;
---
oid | dictinitoption | ts_lexize | pg_ts_dict_is_visible
english_stem | language = 'english', stopwords = 'english' | {} | t
plain | rules = 'unaccent' | NULL | t
stems | language = 'english' | {the} | t
s.stops | stopwords = 'german', accept = 'false' | NULL | f
SELECT 4

# A word that no dictionary knows gets no position.
CREATE TEXT SEARCH CONFIGURATION c (PARSER = default); ALTER TEXT SEARCH CONFIGURATION c ADD MAPPING FOR asciiword, word WITH plain, s.stops, stems;
   ALTER TEXT SEARCH CONFIGURATION c ADD MAPPING FOR uint WITH s.stops;
   SELECT to_tsvector('c', 'The 12 cafés und dogs'), ts_headline('c', '12 dogs und cats', to_tsquery('c', 'cat'));
---
CREATE TEXT SEARCH CONFIGURATION
ALTER TEXT SEARCH CONFIGURATION
ALTER TEXT SEARCH CONFIGURATION
to_tsvector | ts_headline
'cafe':2 'dog':4 'the':1 | 12 dogs und <b>cats</b>
SELECT 1

ALTER TEXT SEARCH DICTIONARY stems (stopwords = english); ALTER TEXT SEARCH DICTIONARY stems RENAME TO roots;
   SELECT to_tsvector('c', 'The dogs'), dictionary, lexemes FROM ts_debug('c', 'dogs');
---
ALTER TEXT SEARCH DICTIONARY
ALTER TEXT SEARCH DICTIONARY
to_tsvector | dictionary | lexemes
'dog':2 | roots | {dog}
SELECT 1

CREATE TABLE t (body text, v tsvector GENERATED ALWAYS AS (to_tsvector('c', body)) STORED, w text[] DEFAULT ts_lexize('roots', 'cats'));
   ALTER TEXT SEARCH DICTIONARY roots SET SCHEMA s; INSERT INTO t VALUES ('the dogs') RETURNING *;
   SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef ORDER BY adnum;
---
CREATE TABLE
ALTER TEXT SEARCH DICTIONARY
body | v | w
the dogs | 'dog':2 | {cat}
INSERT 0 1
pg_get_expr
to_tsvector('c'::regconfig, body)
ts_lexize('s.roots'::regdictionary, 'cats'::text)
SELECT 2

# Unlike in PostgreSQL, stored lexemes cannot get out of date.
ALTER TEXT SEARCH DICTIONARY s.stops (accept);
---
0A000 cannot change text search dictionary s.stops because column v of table t uses it
hint: Drop that first, and create it again afterwards.

DROP TEXT SEARCH DICTIONARY plain;
---
2BP01 cannot drop text search dictionary plain because other objects depend on it
detail: text search configuration c depends on text search dictionary plain
column v of table t depends on text search configuration c
hint: Use DROP ... CASCADE to drop the dependent objects too.

-- session ann
ALTER TEXT SEARCH DICTIONARY plain (rules = 'unaccent');
---
42501 must be owner of text search dictionary plain

-- session ann
CREATE TEXT SEARCH DICTIONARY d (TEMPLATE = simple);
---
42501 permission denied for schema public

CREATE TEXT SEARCH DICTIONARY d (TEMPLATE = snowball);
---
22023 missing Language parameter

CREATE TEXT SEARCH DICTIONARY d (TEMPLATE = snowball, language = klingon);
---
42704 no Snowball stemmer available for language "klingon" and encoding "UTF8"

CREATE TEXT SEARCH DICTIONARY d (TEMPLATE = simple, stopwords = mine);
---
0A000 there is no built-in file of stopwords "mine"
detail: dsdb reads no files of text search. It has those that come with PostgreSQL for simple, snowball and unaccent.

CREATE TEXT SEARCH DICTIONARY d (TEMPLATE = simple, language = english);
---
22023 unrecognized simple dictionary parameter: "language"

CREATE TEXT SEARCH DICTIONARY d (stopwords = english);
---
42P17 text search template is required

DROP TABLE t; DROP SCHEMA s CASCADE; SELECT count(*) FROM pg_ts_config WHERE cfgname = 'c';
---
DROP TABLE
notice: 00000 drop cascades to 3 other objects
DETAIL:  drop cascades to text search dictionary s.roots
drop cascades to text search dictionary s.stops
drop cascades to text search configuration c
DROP SCHEMA
count
0
SELECT 1
