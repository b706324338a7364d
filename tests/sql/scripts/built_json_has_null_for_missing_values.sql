# JSON that is built from values has null for each NULL, also for one that comes from NOT NULL columns.

CREATE TABLE shop (id int PRIMARY KEY, name text NOT NULL, tags text[] NOT NULL, doc jsonb NOT NULL);
---
CREATE TABLE

INSERT INTO shop VALUES (1, 'a', '{x}', '{}');
---
INSERT 0 1

SELECT json_build_object('tag', tags[2], 'key', doc->>'k', 'part', substring(name FROM 'z'), 'at', array_position(tags, 'y')) FROM shop;
---
json_build_object
{"tag" : null, "key" : null, "part" : null, "at" : null}
SELECT 1

SELECT jsonb_build_array(doc->'k', tags[2]), row_to_json(ROW(doc #>> '{k}')) FROM shop WHERE id = 1;
---
jsonb_build_array | row_to_json
[null, null] | {"f1":null}
SELECT 1

SELECT json_agg(doc->>'k'), jsonb_object_agg(name, tags[2]) FROM shop;
---
json_agg | jsonb_object_agg
[null] | {"a": null}
SELECT 1

SELECT json_build_array(name, count(*)) FROM shop GROUP BY ROLLUP (name) ORDER BY name;
---
json_build_array
["a", 1]
[null, 1]
SELECT 2

SELECT to_json(s) FROM (SELECT id, doc->>'k' AS k, lag(id) OVER () AS before FROM shop) s;
---
to_json
{"id":1,"k":null,"before":null}
SELECT 1
