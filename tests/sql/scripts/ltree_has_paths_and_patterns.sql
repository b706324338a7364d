# An LTREE is a path of labels.  Paths sort label by label, so a hyphen does not come between a path and its children.
CREATE TABLE topics (path ltree PRIMARY KEY);
CREATE INDEX ON topics USING gist (path);
INSERT INTO topics VALUES ('Top'), ('Top-2'), ('Top.Science'), ('Top.Science.Astronomy'), ('Top.Hobbies.Amateur_Astronomy'), ('');
SELECT path, nlevel(path), path || 'x'::text AS longer, lca(path, path, 'Top.Science.Maths') FROM topics ORDER BY path;
---
CREATE TABLE
CREATE INDEX
INSERT 0 6
path | nlevel | longer | lca
 | 0 | x | NULL
Top | 1 | Top.x | 
Top.Hobbies.Amateur_Astronomy | 3 | Top.Hobbies.Amateur_Astronomy.x | Top
Top.Science | 2 | Top.Science.x | Top
Top.Science.Astronomy | 3 | Top.Science.Astronomy.x | Top.Science
Top-2 | 1 | Top-2.x | 
SELECT 6

SELECT path, nlevel(path) FROM topics WHERE path <@ 'Top.Science' OR path @> 'Top.Hobbies' ORDER BY path;
---
path | nlevel
 | 0
Top | 1
Top.Science | 2
Top.Science.Astronomy | 3
SELECT 4

SELECT path FROM topics WHERE path ~ 'Top.!Hobbies{1,}' ORDER BY path;
---
path
Top.Science
Top.Science.Astronomy
SELECT 2

SELECT path, '{Top.Science,Top}'::ltree[] ?@> path AS above FROM topics WHERE path @ 'astro*@% & !Science';
---
path | above
Top.Hobbies.Amateur_Astronomy | Top
SELECT 1

SELECT 'a*@|b{0,2}.*{0,}'::lquery, '!(a|b%)&c'::ltxtquery;
---
lquery | ltxtquery
a@*|b{,2}.* | !( a | b% ) & c
SELECT 1

# A pattern of many stars does not backtrack.
SELECT (repeat('a.', 60) || 'a')::ltree ~ (repeat('*.', 30) || 'b')::lquery AS fits;
---
fits
f
SELECT 1

# A column alone makes the extension count as installed.  PostgreSQL has no `!~` for paths.
CREATE TABLE notes (path ltree CHECK (NOT path ~ ANY ('{a,b}') AND NOT path ~ 'c.*'));
SELECT pg_get_constraintdef(oid), (SELECT extversion FROM pg_extension WHERE extname = 'ltree') FROM pg_constraint WHERE contype = 'c';
---
CREATE TABLE
pg_get_constraintdef | extversion
CHECK (((NOT (path ~ ANY ('{a,b}'::lquery[]))) AND (NOT (path ~ 'c.*'::lquery)))) | 1.2
SELECT 1

SELECT 'a..b'::ltree;
---
42601 ltree syntax error in "a..b"
hint: A label has letters, digits, underscores and hyphens.

SELECT repeat('a', 1001)::ltree;
---
42622 label string is too long
detail: Label length is 1001, must be at most 1000.

SELECT '*{70000}'::lquery;
---
54000 lquery syntax error
detail: A limit exceeds the maximum allowed (65535).

SELECT subpath('a.b', 2);
---
22023 invalid positions

SELECT 'a'::ltree ^@> 'a.b';
---
?column?
t
SELECT 1
