WITH RECURSIVE r AS (SELECT 'a'::varchar AS path UNION ALL SELECT path || 'b' FROM r WHERE length(path) < 3) SELECT path, pg_typeof(path) FROM r ORDER BY 1;
---
path | pg_typeof
a | character varying
ab | character varying
abb | character varying
SELECT 3

WITH RECURSIVE r AS (SELECT 'a'::varchar(2) AS path UNION ALL SELECT path || 'b' FROM r WHERE length(path) < 3) SELECT path FROM r;
---
42804 recursive query "r" column 1 has type character varying(2) in non-recursive term but type text overall
hint: cast the output of the non-recursive term to the correct type
