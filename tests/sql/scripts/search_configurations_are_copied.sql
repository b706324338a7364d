# A copy of a configuration can send words through other dictionaries.
CREATE EXTENSION unaccent;
---
CREATE EXTENSION

CREATE TEXT SEARCH CONFIGURATION fr (COPY = pg_catalog.french);
---
CREATE TEXT SEARCH CONFIGURATION

ALTER TEXT SEARCH CONFIGURATION fr ALTER MAPPING FOR hword, hword_part, word WITH unaccent, french_stem;
---
ALTER TEXT SEARCH CONFIGURATION

ALTER TEXT SEARCH CONFIGURATION fr DROP MAPPING IF EXISTS FOR email, tag;
---
notice: 00000 mapping for token type "tag" does not exist, skipping
ALTER TEXT SEARCH CONFIGURATION

SELECT to_tsvector('fr', 'Les Hôtels à ann@example.com de Nîmes'), websearch_to_tsquery('public.fr'::regconfig, 'hotels nimes'), ts_headline('fr', 'Les Hôtels', to_tsquery('fr', 'hotel'));
---
to_tsvector | websearch_to_tsquery | ts_headline
'a':3 'hotel':2 'le':1 'nim':5 | 'hotel' & 'nim' | Les <b>Hôtels</b>
SELECT 1

SELECT token, dictionaries, dictionary, lexemes FROM ts_debug('fr', 'Hôtels');
---
token | dictionaries | dictionary | lexemes
Hôtels | {unaccent,french_stem} | unaccent | {Hotels}
SELECT 1

SELECT name, to_tsvector(name::regconfig, 'Hôtels') FROM unnest('{fr,PUBLIC.fr,french}'::text[]) AS name;
---
name | to_tsvector
fr | 'hotel':1
PUBLIC.fr | 'hotel':1
french | 'hôtel':1
SELECT 3

CREATE TEXT SEARCH CONFIGURATION fr (PARSER = default);
---
42710 text search configuration "fr" already exists in schema "public"

CREATE TEXT SEARCH CONFIGURATION other (COPY = nothing);
---
42704 text search configuration "nothing" does not exist

ALTER TEXT SEARCH CONFIGURATION fr ADD MAPPING FOR word WITH simple;
---
42710 mapping for token type "word" already exists

ALTER TEXT SEARCH CONFIGURATION fr ADD MAPPING FOR sentence WITH simple;
---
22023 token type "sentence" does not exist

ALTER TEXT SEARCH CONFIGURATION fr ALTER MAPPING FOR word WITH ispell;
---
42704 text search dictionary "ispell" does not exist

CREATE SCHEMA app;
---
CREATE SCHEMA

CREATE TEXT SEARCH CONFIGURATION app.plain (COPY = fr);
---
CREATE TEXT SEARCH CONFIGURATION

ALTER TEXT SEARCH CONFIGURATION app.plain ALTER MAPPING REPLACE french_stem WITH simple;
---
ALTER TEXT SEARCH CONFIGURATION

SET default_text_search_config = 'app.plain';
---
SET

SELECT to_tsvector('Les Hôtels'), 'Les Hôtels' @@ 'hotels' AS found;
---
to_tsvector | found
'hotels':2 'les':1 | t
SELECT 1

RESET default_text_search_config;
---
RESET

# Tables and views follow a new name, and keep the configuration from being dropped.
CREATE TABLE places (name text PRIMARY KEY, words tsvector GENERATED ALWAYS AS (to_tsvector('fr', name)) STORED, plain tsvector);
---
CREATE TABLE

CREATE INDEX by_name ON places USING gin (to_tsvector('fr'::regconfig, name));
---
CREATE INDEX

CREATE TRIGGER fill BEFORE INSERT ON places FOR EACH ROW EXECUTE FUNCTION tsvector_update_trigger(plain, 'app.plain', name);
---
CREATE TRIGGER

CREATE VIEW hotels AS SELECT *, to_tsvector('app.plain', name) AS now FROM places WHERE to_tsvector('fr', name) @@ to_tsquery('fr', 'hôtel');
---
CREATE VIEW

ALTER TEXT SEARCH CONFIGURATION fr RENAME TO francais;
---
ALTER TEXT SEARCH CONFIGURATION

COMMENT ON TEXT SEARCH CONFIGURATION francais IS 'without accents';
---
COMMENT

INSERT INTO places (name) VALUES ('Les Hôtels'), ('La gare');
---
INSERT 0 2

ALTER TEXT SEARCH CONFIGURATION app.plain DROP MAPPING FOR asciiword;
---
ALTER TEXT SEARCH CONFIGURATION

TABLE hotels;
---
name | words | plain | now
Les Hôtels | 'hotel':2 'le':1 | 'hotels':2 'les':1 | 'hotels':1
SELECT 1

SELECT pg_get_indexdef('by_name'::regclass);
---
pg_get_indexdef
CREATE INDEX by_name ON public.places USING gin (to_tsvector('francais'::regconfig, name))
SELECT 1

SELECT cfgname, pg_ts_config_is_visible(c.oid), obj_description(c.oid, 'pg_ts_config'), mapdict::regdictionary FROM pg_ts_config c JOIN pg_ts_config_map ON mapcfg = c.oid WHERE c.oid > 16383 AND maptokentype = 2 ORDER BY 1, mapseqno;
---
cfgname | pg_ts_config_is_visible | obj_description | mapdict
francais | t | without accents | unaccent
francais | t | without accents | french_stem
plain | f | NULL | unaccent
plain | f | NULL | simple
SELECT 4

DROP TEXT SEARCH CONFIGURATION app.plain;
---
2BP01 cannot drop text search configuration app.plain because other objects depend on it
detail: view hotels depends on text search configuration app.plain
hint: Use DROP ... CASCADE to drop the dependent objects too.

# dsdb refuses what would leave stored lexemes behind, and what it lacks.
ALTER TEXT SEARCH CONFIGURATION francais DROP MAPPING FOR word;
---
0A000 cannot change text search configuration francais because column words of table places uses it
hint: Drop that first, and create it again afterwards.

ALTER TEXT SEARCH CONFIGURATION english DROP MAPPING FOR word;
---
0A000 the built-in text search configuration "english" cannot be changed
hint: Run CREATE TEXT SEARCH CONFIGURATION ... (COPY = english), and change the copy.

SELECT 'francais'::regconfig;
---
0A000 a text search configuration that is not built in can only be the first argument of a function

CREATE TEXT SEARCH DICTIONARY mine (TEMPLATE = ispell);
---
0A000 text search template "ispell" is not supported
detail: dsdb reads no files of text search. It has those that come with PostgreSQL for simple, snowball and unaccent.

SHOW CREATE DATABASE;
---
object_type | schema_name | object_name | create_statement
schema | app | app | CREATE SCHEMA app
extension | public | unaccent | CREATE EXTENSION IF NOT EXISTS unaccent SCHEMA public
configuration | public | francais | CREATE TEXT SEARCH CONFIGURATION public.francais (PARSER = pg_catalog."default");
ALTER TEXT SEARCH CONFIGURATION public.francais ADD MAPPING FOR asciiword, hword_asciipart, asciihword WITH french_stem;
ALTER TEXT SEARCH CONFIGURATION public.francais ADD MAPPING FOR word, hword_part, hword WITH unaccent, french_stem;
ALTER TEXT SEARCH CONFIGURATION public.francais ADD MAPPING FOR numword, url, host, sfloat, version, hword_numpart, numhword, url_path, file, float, int, uint WITH simple
configuration | app | plain | CREATE TEXT SEARCH CONFIGURATION app.plain (PARSER = pg_catalog."default");
ALTER TEXT SEARCH CONFIGURATION app.plain ADD MAPPING FOR word, hword_part, hword WITH unaccent, simple;
ALTER TEXT SEARCH CONFIGURATION app.plain ADD MAPPING FOR numword, url, host, sfloat, version, hword_numpart, hword_asciipart, numhword, asciihword, url_path, file, float, int, uint WITH simple
table | public | places | CREATE TABLE places (
    name text NOT NULL,
    words tsvector GENERATED ALWAYS AS (to_tsvector('public.francais'::regconfig, name)) STORED,
    plain tsvector,
    CONSTRAINT places_pkey PRIMARY KEY (name)
);
CREATE INDEX by_name ON places USING gin ((to_tsvector('public.francais'::regconfig, name)))
view | public | hotels | CREATE VIEW hotels (name, words, plain, now) AS SELECT places.name, places.words, places.plain, to_tsvector('app.plain'::regconfig, places.name) AS now FROM public.places WHERE to_tsvector('public.francais'::regconfig, places.name) @@ to_tsquery('public.francais'::regconfig, 'hôtel'::text)
trigger | public | places | CREATE TRIGGER fill BEFORE INSERT ON public.places FOR EACH ROW EXECUTE FUNCTION tsvector_update_trigger('plain', 'app.plain', 'name')
comment | public | francais | COMMENT ON TEXT SEARCH CONFIGURATION public.francais IS 'without accents'
SHOW

DROP EXTENSION unaccent CASCADE;
---
notice: 00000 drop cascades to 5 other objects
DETAIL:  drop cascades to text search configuration francais
drop cascades to column words of table places
drop cascades to index by_name
drop cascades to text search configuration app.plain
drop cascades to view hotels
DROP EXTENSION

SELECT *, (SELECT count(*) FROM pg_ts_config) FROM places ORDER BY name;
---
name | plain | count
La gare | 'gare':2 'la':1 | 29
Les Hôtels | 'hotels':2 'les':1 | 29
SELECT 2
