# Functions build JSON from values, change it and take it apart.  All results are PostgreSQL's.

CREATE TABLE t (id INT PRIMARY KEY, d JSONB);
---
CREATE TABLE

INSERT INTO t VALUES (1, '{"a":"x","b":[1,{"c":null},"q",null]}'), (2, '{"a":null,"b":[]}'), (3,null);
---
INSERT 0 3

SELECT to_json(1.50::numeric), to_jsonb(1.5e20::float8), to_json('nan'::float8), to_json('a"b'::text), to_json(timestamptz '2024-01-02 03:04:05+00'), to_json(date '2024-01-02'), to_json(null::int), to_jsonb('{"b":1, "a":  1}'::json);
---
to_json | to_jsonb | to_json | to_json | to_json | to_json | to_json | to_jsonb
1.50 | 150000000000000000000 | "NaN" | "a\"b" | "2024-01-02T03:04:05+00:00" | "2024-01-02" | NULL | {"a": 1, "b": 1}
SELECT 1

SELECT json_build_object('a',1,'b',null,'a','{"x":  1}'::json), jsonb_build_object('b',1,'a',2,'b','x'), json_build_array(1,'a',null,true), jsonb_build_array();
---
json_build_object | jsonb_build_object | json_build_array | jsonb_build_array
{"a" : 1, "b" : null, "a" : {"x":  1}} | {"a": 2, "b": "x"} | [1, "a", null, true] | []
SELECT 1

SELECT json_build_object(null, 1);
---
22023 argument 1 cannot be null

SELECT row_to_json(t), to_jsonb(t), row_to_json(ROW(1, 'a')) FROM t WHERE id = 1;
---
row_to_json | to_jsonb | row_to_json
{"id":1,"d":{"a": "x", "b": [1, {"c": null}, "q", null]}} | {"d": {"a": "x", "b": [1, {"c": null}, "q", null]}, "id": 1} | {"f1":1,"f2":"a"}
SELECT 1

SELECT jsonb_agg(id ORDER BY id DESC), json_agg(DISTINCT id % 2), jsonb_object_agg(id, d->'a') FILTER (WHERE id < 3), json_agg(t) FILTER (WHERE false) FROM t;
---
jsonb_agg | json_agg | jsonb_object_agg | json_agg
[3, 2, 1] | [0, 1] | {"1": "x", "2": null} | NULL
SELECT 1

SELECT t.id, json_agg(u) FROM t LEFT JOIN (SELECT 1 AS id, 'x' AS n) u ON u.id = t.id GROUP BY t.id ORDER BY 1;
---
id | json_agg
1 | [{"id":1,"n":"x"}]
2 | [null]
3 | [null]
SELECT 3

# Containment, existence and changes.

SELECT '{"a":1,"b":[1,2,{"c":3}]}'::jsonb @> '{"b":[{"c":3.0}]}', '[1,2]'::jsonb @> '1', '1'::jsonb @> '[1]', '{"a":true}'::jsonb @> '{"a":1}', '[1,2]'::jsonb <@ '[2,1,3]';
---
?column? | ?column? | ?column? | ?column? | ?column?
t | t | f | f | t
SELECT 1

SELECT id FROM t WHERE d ? 'a' AND d->'b' ? 'q' AND d ?| '{x,b}' AND NOT d ?& '{x,b}';
---
id
1
SELECT 1

SELECT '{"a":1}'::jsonb || '{"b":2, "a": 3}', '[1]'::jsonb || '2', '{"a":1}'::jsonb || '[2]', '{"a":1,"b":2}'::jsonb - 'a', '[1,2,3]'::jsonb - -1, '{"a":{"b":[1,2]}}'::jsonb #- '{a,b,0}';
---
?column? | ?column? | ?column? | ?column? | ?column? | ?column?
{"a": 3, "b": 2} | [1, 2] | [{"a": 1}, 2] | {"b": 2} | [1, 2] | {"a": {"b": [2]}}
SELECT 1

SELECT jsonb_set('{"a":{"b":[1,2]}}', '{a,b,0}', '"x"'), jsonb_set('{"a":1}', '{b}', '2', false), jsonb_insert('{"a":[0,1,2]}', '{a,-1}', '"n"', true), jsonb_set_lax('{"a":1,"b":2}', '{b}', null, true, 'delete_key');
---
jsonb_set | jsonb_set | jsonb_insert | jsonb_set_lax
{"a": {"b": ["x", 2]}} | {"a": 1} | {"a": [0, 1, 2, "n"]} | {"a": 1}
SELECT 1

SELECT jsonb_set('{"a":[1]}', '{a,x}', '2');
---
22P02 path element at position 2 is not an integer: "x"

UPDATE t SET d = jsonb_set(d, '{b}', d->'b' || '"new"') - 'a' WHERE d ? 'a' RETURNING id, d;
---
id | d
1 | {"b": [1, {"c": null}, "q", null, "new"]}
2 | {"b": ["new"]}
UPDATE 2

SELECT jsonb_strip_nulls('{"a":null,"b":{"c":null,"d":[null,1]}}'), json_strip_nulls('{"a":null,"b": [ 1.50 ]}'), jsonb_pretty('{"a":[1,{"b":null}]}'), jsonb_array_length('[1,2]'), jsonb_extract_path_text('{"a":[5,6]}', 'a', '-1');
---
jsonb_strip_nulls | json_strip_nulls | jsonb_pretty | jsonb_array_length | jsonb_extract_path_text
{"b": {"d": [null, 1]}} | {"b":[1.50]} | {
    "a": [
        1,
        {
            "b": null
        }
    ]
} | 2 | 6
SELECT 1

SELECT jsonb_array_length('{}');
---
22023 cannot get array length of a non-array

# One row for each element or member.

SELECT t.id, e.* FROM t, jsonb_each(t.d) WITH ORDINALITY AS e(key, value, number) ORDER BY 1, 4;
---
id | key | value | number
1 | b | [1, {"c": null}, "q", null, "new"] | 1
2 | b | ["new"] | 1
SELECT 2

SELECT id, jsonb_array_elements_text(d->'b') FROM t ORDER BY 1, 2;
---
id | jsonb_array_elements_text
1 | 1
1 | new
1 | q
1 | {"c": null}
1 | NULL
2 | new
SELECT 6

SELECT t.id, k FROM t LEFT JOIN LATERAL jsonb_object_keys(t.d) k ON true ORDER BY 1;
---
id | k
1 | b
2 | b
3 | NULL
SELECT 3

SELECT id FROM t WHERE EXISTS (SELECT 1 FROM jsonb_array_elements(d->'b') e WHERE e = '"q"');
---
id
1
SELECT 1

SELECT * FROM jsonb_to_recordset('[{"a":1,"b":"x"},{"a":"2","c":3}]') AS x(a int, b text, c jsonb);
---
a | b | c
1 | x | NULL
2 | NULL | 3
SELECT 2

SELECT * FROM json_to_record('{"a":1.5,"d":"2024-01-01"}') AS x(a numeric(5,2), d date);
---
a | d
1.50 | 2024-01-01
SELECT 1

SELECT * FROM jsonb_array_elements('{}');
---
22023 cannot extract elements from an object

# Documents become rows of a table's type.

CREATE TABLE people (id INT PRIMARY KEY, name VARCHAR(9), scores INT[], more JSONB);
---
CREATE TABLE

INSERT INTO people SELECT * FROM jsonb_populate_recordset(NULL::people,
    '[{"id": 1, "name": "Ann", "scores": [1, null], "more": {"x": [1]}, "other": 0}, {"id": 2, "scores": "{3}"}, {"id": 3, "scores": null}]');
---
INSERT 0 3

SELECT * FROM people ORDER BY id;
---
id | name | scores | more
1 | Ann | {1,NULL} | {"x": [1]}
2 | NULL | {3} | NULL
3 | NULL | NULL | NULL
SELECT 3

SELECT p.name, p.more FROM people, jsonb_populate_record(NULL::people, more) AS p (id, name) WHERE people.id = 1;
---
name | more
NULL | NULL
SELECT 1

SELECT * FROM jsonb_populate_record(NULL::nobody, '{}');
---
42704 type "nobody" does not exist

SELECT * FROM json_to_record('{"a": ["x y", null]}') AS r (a TEXT[]);
---
a
{"x y",NULL}
SELECT 1

# An array whose sub-arrays differ in length is malformed.
SELECT * FROM json_to_record('{"a": [[1], 2]}') AS x(a int[]);
---
22P02 expected JSON array

SELECT * FROM json_to_record('{"a": [[1], [2, 3]]}') AS x(a int[]);
---
22P02 malformed JSON array
detail: Multidimensional arrays must have sub-arrays with matching dimensions.
