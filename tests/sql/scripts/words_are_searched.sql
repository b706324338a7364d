# A document has its lexemes in order, each with its positions and their weights.
SELECT $$fat:4,2A,2 'a cat':3b it''s \\x rat:70000$$::tsvector AS one, ''::tsvector AS empty, length('a b a'::tsvector);
---
one | empty | length
'\\x' 'a cat':3B 'fat':2A,4 'it''''s' 'rat':16383 |  | 2
SELECT 1

SELECT 'a:0'::tsvector;
---
42601 wrong position info in tsvector: "a:0"

SELECT $$'open$$::tsvector;
---
42601 syntax error in tsvector: "'open"

SELECT 'a:*ab & !(b | c) <2> (d <-> e)'::tsquery AS one, ''::tsquery AS empty, numnode('a & !b'), querytree('a & !b'), querytree('!a');
---
one | empty | numnode | querytree | querytree
'a':*AB & !( 'b' | 'c' ) <2> ( 'd' <-> 'e' ) |  | 4 | 'a' | T
SELECT 1

SELECT 'a b'::tsquery;
---
42601 syntax error in tsquery: "a b"

SELECT 'a <20000> b'::tsquery;
---
22023 distance in phrase operator must be an integer value between zero and 16384 inclusive

# The parser knows hyphenated words, numbers, addresses, files and tags.
SELECT to_tsvector('english', 'The well-known Foxes ran <b>1.5e3</b> times to ann@example.com, http://example.org:80/a?b=1 and /tmp/x.txt in v1.2.3 &amp; -7');
---
to_tsvector
'-7':18 '/a?b=1':13 '/tmp/x.txt':15 '1.5e3':7 'ann@example.com':10 'example.org:80':12 'example.org:80/a?b=1':11 'fox':5 'known':4 'ran':6 'time':8 'v1.2.3':17 'well':3 'well-known':2
SELECT 1

SELECT to_tsvector('simple', 'The Foxes') AS simple, to_tsvector('german', 'Die Häuser') AS german, to_tsvector('pg_catalog.RUSSIAN', 'Большие foxes') AS russian;
---
simple | german | russian
'foxes':2 'the':1 | 'haus':2 | 'fox':2 'больш':1
SELECT 1

SELECT alias, token, dictionary, lexemes FROM ts_debug('english', 'the x-ray2');
---
alias | token | dictionary | lexemes
asciiword | the | english_stem | {}
blank |   | NULL | NULL
numhword | x-ray2 | simple | {x-ray2}
hword_asciipart | x | english_stem | {x}
blank | - | NULL | NULL
hword_numpart | ray2 | simple | {ray2}
SELECT 6

SELECT ts_lexize('english_stem', 'Stars'), ts_lexize('english_stem', 'a'), (SELECT count(*) FROM ts_token_type('default')), (SELECT max(tokid) FROM ts_parse('default', 'a 1'));
---
ts_lexize | ts_lexize | count | max
{star} | {} | 23 | 22
SELECT 1

SELECT to_tsvector('klingon', 'a');
---
42704 text search configuration "klingon" does not exist
hint: The table pg_ts_config lists them.

SELECT to_tsvector('english', '{"b": "fat cats", "a": ["the rats", 12]}'::jsonb), json_to_tsvector('english', '{"cats": 12, "b": true}', '["key", "numeric"]');
---
to_tsvector | json_to_tsvector
'cat':5 'fat':4 'rat':2 | '12':3 'b':5 'cat':1
SELECT 1

# A stop word leaves a gap in a phrase.
SELECT to_tsquery('english', 'Fat:A <-> the <-> rats:* & !the'), plainto_tsquery('english', 'the fat & rats'), phraseto_tsquery('english', 'cats ate the rats');
---
to_tsquery | plainto_tsquery | phraseto_tsquery
'fat':A <2> 'rat':* | 'fat' & 'rat' | 'cat' <-> 'ate' <2> 'rat'
SELECT 1

SELECT websearch_to_tsquery('english', '"sad cats" or fat -rats (dogs'), websearch_to_tsquery('english', '- or "');
---
websearch_to_tsquery | websearch_to_tsquery
'sad' <-> 'cat' | 'fat' & !'rat' & 'dog' | 
SELECT 1

SELECT !! 'a'::tsquery && 'b' || 'c' AS one, 'a | b'::tsquery <-> 'c' AS two, tsquery_phrase('a', 'b', 3), 'a & b'::tsquery @> 'a' AS has;
---
one | two | tsquery_phrase | has
!'a' & 'b' | 'c' | ( 'a' | 'b' ) <-> 'c' | 'a' <3> 'b' | t
SELECT 1

SELECT q, 'a:1 b:2A c:4'::tsvector @@ q::tsquery AS whole, q::tsquery @@ strip('a:1 b:2A c:4') AS stripped FROM unnest('{a & !d,a <-> b,b <-> c,b <2> c,!d <-> c,(a | d) <-> b:A,a:A}'::text[]) AS q;
---
q | whole | stripped
a & !d | t | t
a <-> b | t | f
b <-> c | f | f
b <2> c | t | f
!d <-> c | t | f
(a | d) <-> b:A | t | f
a:A | f | t
SELECT 7

SELECT setweight('a:1 b:2'::tsvector, 'A') || 'a:1 c' AS joined, setweight('a:1 b:2', 'b', '{b}'), ts_delete('a b c'::tsvector, '{a,c}'::text[]), ts_filter('a:1A,2 b:3', '{a}');
---
joined | setweight | ts_delete | ts_filter
'a':1A,3 'b':2A 'c' | 'a':1 'b':2B | 'b' | 'a':1A
SELECT 1

SELECT tsvector_to_array('b:1 a'), array_to_tsvector('{b,a,b}');
---
tsvector_to_array | array_to_tsvector
{a,b} | 'a' 'b'
SELECT 1

SELECT array_to_tsvector('{a,NULL}');
---
22004 lexeme array may not contain nulls

SELECT * FROM unnest('a:1A,3 b'::tsvector);
---
lexeme | positions | weights
a | {1,3} | {A,D}
b | NULL | NULL
SELECT 2

# Calls without a configuration read the setting, so indexes and generated columns cannot have them.
SET default_text_search_config = simple;
---
SET

SELECT current_setting('default_text_search_config'), get_current_ts_config(), to_tsvector('The cats'), 'The cats' @@ 'cat' AS found;
---
current_setting | get_current_ts_config | to_tsvector | found
pg_catalog.simple | simple | 'cats':2 'the':1 | f
SELECT 1

RESET default_text_search_config;
---
RESET

SET default_text_search_config = klingon;
---
22023 invalid value for parameter "default_text_search_config": "klingon"

CREATE TABLE posts (id int PRIMARY KEY, title text, body text, language regconfig DEFAULT 'english', words tsvector GENERATED ALWAYS AS (setweight(to_tsvector(language, title), 'A') || to_tsvector(language, coalesce(body, ''))) STORED);
---
CREATE TABLE

CREATE INDEX ON posts USING gin (to_tsvector(body));
---
42P17 functions in index expression must be marked IMMUTABLE

CREATE INDEX by_words ON posts USING gin (words);
---
CREATE INDEX

CREATE INDEX by_body ON posts USING gist (to_tsvector('english', body));
---
CREATE INDEX

INSERT INTO posts (id, title, body) VALUES (1, 'Fat cats', 'A fat cat sat on a mat and ate a fat rat.'), (2, 'Rats', 'The rats ran from the cats.'), (3, 'Dogs', NULL);
---
INSERT 0 3

INSERT INTO posts (id, title, body, language) VALUES (4, 'Katzen', 'Die Katzen jagen.', 'german');
---
INSERT 0 1

SELECT id, language, words FROM posts ORDER BY words;
---
id | language | words
3 | english | 'dog':1A
4 | german | 'jag':4 'katz':1A,3
2 | english | 'cat':7 'ran':4 'rat':1A,3
1 | english | 'ate':11 'cat':2A,5 'fat':1A,4,13 'mat':9 'rat':14 'sat':6
SELECT 4

SELECT id, ts_rank(words, q), ts_rank('{0.1,0.2,0.4,0.5}', words, q, 1), ts_rank_cd(words, q, 32) FROM posts, to_tsquery('cat & rat') AS q WHERE words @@ q ORDER BY 2 DESC;
---
id | ts_rank | ts_rank | ts_rank_cd
2 | 0.33928636 | 0.115338504 | 0.024390245
1 | 0.11690672 | 0.029447056 | 0.010989011
SELECT 2

SELECT id FROM posts WHERE words @@ 'kat:* | dog:A' ORDER BY id;
---
id
3
4
SELECT 2

SELECT id, words @@ '!cat' AS lacks, body @@ 'fat rats' AS has, to_tsvector('english', body) @@ 'rat <-> ran' AS phrase FROM posts ORDER BY id;
---
id | lacks | has | phrase
1 | f | t | f
2 | f | f | t
3 | t | NULL | NULL
4 | t | f | f
SELECT 4

SELECT ts_rank('{0.1,0.2}', words, 'cat') FROM posts;
---
2202E array of weight is too short

SELECT ts_headline(body, to_tsquery('rat')), ts_headline('english', body, 'cat | rat', 'StartSel=[, StopSel="]", MaxFragments=2, MaxWords=3, MinWords=1, ShortWord=1') FROM posts WHERE id < 4 ORDER BY id;
---
ts_headline | ts_headline
A fat cat sat on a mat and ate a fat <b>rat</b>. | fat [cat] sat ... fat [rat]
The <b>rats</b> ran from the cats. | The [rats] ran ... the [cats]
NULL | NULL
SELECT 3

SELECT ts_headline('english', '{"a": "fat cats", "cats": [1, "no"]}'::jsonb, 'cat'), ts_headline('english', '{"a": "fat cats"}'::json, 'cat');
---
ts_headline | ts_headline
{"a": "fat <b>cats</b>", "cats": [1, "no"]} | {"a":"fat <b>cats</b>"}
SELECT 1

SELECT ts_headline('a', 'a'::tsquery, 'MinWords=50');
---
22023 MinWords should be less than MaxWords

SELECT indexdef FROM pg_indexes WHERE indexname LIKE 'by%' ORDER BY indexname;
---
indexdef
CREATE INDEX by_body ON public.posts USING gist (to_tsvector('english'::regconfig, body))
CREATE INDEX by_words ON public.posts USING gin (words)
SELECT 2

SELECT cfgname, oid::regconfig, 'simple'::regconfig::oid FROM pg_ts_config WHERE oid = 'english'::regconfig;
---
cfgname | oid | oid
english | english | 3748
SELECT 1

SELECT q FROM unnest('{b,a & b,a,c,a | b,!a}'::tsquery[]) AS q ORDER BY q;
---
q
'a'
'c'
'b'
!'a'
'a' | 'b'
'a' & 'b'
SELECT 6

# The built-in trigger acts on each new row, and on an UPDATE that sets one of its texts.
CREATE TABLE notes (id int PRIMARY KEY, title varchar(20), body text, words tsvector);
---
CREATE TABLE

CREATE TRIGGER fill BEFORE INSERT OR UPDATE ON notes FOR EACH ROW EXECUTE FUNCTION tsvector_update_trigger(words, 'pg_catalog.english', title, body);
---
CREATE TRIGGER

INSERT INTO notes VALUES (1, 'Fat cats', 'The rats', NULL), (2, NULL, 'Dogs', NULL), (3, NULL, NULL, NULL);
---
INSERT 0 3

UPDATE notes SET body = 'Mice' WHERE id = 2;
---
UPDATE 1

UPDATE notes SET words = 'kept' WHERE id = 3;
---
UPDATE 1

SELECT id, words FROM notes ORDER BY id;
---
id | words
1 | 'cat':2 'fat':1 'rat':4
2 | 'mice':1
3 | 'kept'
SELECT 3

SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgname = 'fill';
---
pg_get_triggerdef
CREATE TRIGGER fill BEFORE INSERT OR UPDATE ON public.notes FOR EACH ROW EXECUTE FUNCTION tsvector_update_trigger('words', 'pg_catalog.english', 'title', 'body')
SELECT 1

ALTER TABLE notes RENAME body TO content;
---
ALTER TABLE

INSERT INTO notes (id) VALUES (4);
---
42703 column "body" does not exist

# Views show the operators as PostgreSQL reads them.  Only that of JSON takes a path.
CREATE VIEW found AS SELECT !! 'a'::tsquery && 'b' AS one, words @@ 'cat' AS two, '{}'::jsonb @@ '$.a' AS three, (unnest(words)).lexeme FROM posts WHERE id = 3;
---
CREATE VIEW

SELECT *, replace(pg_get_viewdef('found', true), E'\n', '') FROM found;
---
one | two | three | lexeme | replace
!'a' & 'b' | f | NULL | dog |  SELECT (!! '''a'''::tsquery) && '''b'''::tsquery AS one,    posts.words @@ '''cat'''::tsquery AS two,    '{}'::jsonb @@ '$.a'::jsonpath AS three,    (unnest(posts.words)).lexeme AS lexeme   FROM posts  WHERE posts.id = 3;
SELECT 1
