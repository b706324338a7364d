# HSTORE is a set of keys with values.  It is printed with shorter keys first, and the first of equal keys counts.
CREATE EXTENSION hstore;
CREATE TABLE items (id int PRIMARY KEY, h hstore UNIQUE CHECK (NOT h ? 'secret'));
---
CREATE EXTENSION
CREATE TABLE

INSERT INTO items VALUES (1, 'size => 7, a=>NULL, size=>8'), (2, hstore(ARRAY['a b', 'say "x"'])), (3, ''), (4, NULL) RETURNING id, h;
---
id | h
1 | "a"=>NULL, "size"=>"7"
2 | "a b"=>"say \"x\""
3 | 
4 | NULL
INSERT 0 4

INSERT INTO items VALUES (5, 'a=>NULL, size=>7');
---
23505 duplicate key value violates unique constraint "items_h_key"
detail: Key (h)=("a"=>NULL, "size"=>"7") already exists.

SELECT 'a=>1 b=>2'::hstore;
---
42601 syntax error in hstore, near "a=>1 b=>2"
hint: Write pairs as key=>value, "other key"=>NULL.

SELECT h['size'] AS size, h ?| '{a,x}' AS has, h - 'a'::text || 'n=>1' AS changed, %# h AS pairs, to_jsonb(h) FROM items ORDER BY h;
---
size | has | changed | pairs | to_jsonb
NULL | f | "n"=>"1" | {} | {}
NULL | f | "n"=>"1", "a b"=>"say \"x\"" | {{"a b","say \"x\""}} | {"a b": "say \"x\""}
7 | t | "n"=>"1", "size"=>"7" | {{a,NULL},{size,7}} | {"a": null, "size": "7"}
NULL | NULL | NULL | NULL | NULL
SELECT 4

UPDATE items SET h['k'] = id WHERE id > 2 RETURNING h;
---
h
"k"=>"3"
"k"=>"4"
UPDATE 2

SELECT id, e.* FROM items, each(h) AS e ORDER BY 1, 2;
---
id | key | value
1 | a | NULL
1 | size | 7
2 | a b | say "x"
3 | k | 3
4 | k | 4
SELECT 5

SELECT hstore(items) - 'h'::text AS listed, items #= 'id=>9,other=>x' AS changed, hstore(NULL::items) AS nulls FROM items WHERE id = 3;
---
listed | changed | nulls
"id"=>"3" | (9,"""k""=>""3""") | "h"=>NULL, "id"=>NULL
SELECT 1

DO $$ DECLARE h hstore; BEGIN h['a'] := 1; RAISE NOTICE '%', h; END $$;
---
notice: 00000 "a"=>"1"
DO

# The operators of extensions do not make those of PostgreSQL ambiguous.
SELECT '{"a": 1}' ? 'a' AS has, '{"a": 1}' - 'a'::text AS rest;
---
has | rest
t | {}
SELECT 1

# pg_dump has no search path, so operators and functions need the extension's schema.
CREATE VIEW v AS SELECT h -> 'a' AS a, h = '' AS b, %% h AS c, delete(h, 'a') AS d, h || 'x'::text AS of_texts FROM items;
SET search_path = '';
SELECT pg_get_viewdef('public.v');
---
CREATE VIEW
SET
pg_get_viewdef
 SELECT (items.h OPERATOR(public.->) 'a'::text) AS a,
    (items.h OPERATOR(public.=) ''::public.hstore) AS b,
    (OPERATOR(public.%%) items.h) AS c,
    public.delete(items.h, 'a'::text) AS d,
    (items.h || 'x'::text) AS of_texts
   FROM public.items;
SELECT 1

SELECT h OPERATOR(public.?|) '{k}' AS has, OPERATOR(public.%%) h AS pairs FROM public.items WHERE id = 3;
---
has | pairs
t | {k,3}
SELECT 1

# Columns of its type depend on the extension.
DROP EXTENSION hstore;
---
2BP01 cannot drop extension hstore because other objects depend on it
detail: column h of table public.items depends on extension hstore
view public.v depends on extension hstore
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP EXTENSION hstore CASCADE;
SELECT * FROM public.items WHERE id = 1;
---
notice: 00000 drop cascades to 2 other objects
DETAIL:  drop cascades to column h of table public.items
drop cascades to view public.v
DROP EXTENSION
id
1
SELECT 1
