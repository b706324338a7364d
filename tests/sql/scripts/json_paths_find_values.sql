# The path language.  A lax path, the default, adapts to arrays and skips what is missing; a strict one raises errors.

CREATE TABLE t (id INT PRIMARY KEY, d JSONB);
---
CREATE TABLE

INSERT INTO t VALUES (1, '{"a":[{"b":1,"c":"xy"},{"b":2.5}],"n":[1,-2,3]}'), (2, '{"a":{"b":"1"}}'), (3, NULL);
---
INSERT 0 3

SELECT id FROM t WHERE d @? '$.a ? (@.b > 2)' OR d @@ '$.a.b == "1"' ORDER BY id;
---
id
1
2
SELECT 2

SELECT id, jsonb_path_query(d, '$.a[*].b') FROM t ORDER BY id, 2;
---
id | jsonb_path_query
1 | 1
1 | 2.5
2 | "1"
SELECT 3

SELECT t.id, x FROM t, jsonb_path_query(d, '$.n[*] ? (@ >= $least)', '{"least": 1}') x ORDER BY x;
---
id | x
1 | 1
1 | 3
SELECT 2

SELECT jsonb_path_query_array(d, '$.a ? (@.c like_regex "^X" flag "i" && !(@.b > 1) || exists(@.zz)).b'), jsonb_path_query_first(d, '$.n[last]'), jsonb_path_exists(d, '$.zz'), jsonb_path_match(d, '$.n.size() == 3') FROM t WHERE id = 1;
---
jsonb_path_query_array | jsonb_path_query_first | jsonb_path_exists | jsonb_path_match
[1] | 3 | f | t
SELECT 1

SELECT jsonb_path_query_array('[1,"a",null,true,{"x":1},[2]]', '$[*].type()'), jsonb_path_query_array('{"a":1,"b":{"c":[2]}}', '$.**{1 to 2}'), jsonb_path_query_array('[1,2,3,4]', '$[0,2 to last]'), jsonb_path_query_array('[1.5]', '$[*].floor()');
---
jsonb_path_query_array | jsonb_path_query_array | jsonb_path_query_array | jsonb_path_query_array
["number", "string", "null", "boolean", "object", "array"] | [1, {"c": [2]}, [2]] | [1, 3, 4] | [1]
SELECT 1

SELECT jsonb_path_query('{"a":5}', '-($.a + 2 * 3) % 4'), jsonb_path_query_array('[1,"1",null]', '$[*] ? ((@ == 1) is unknown)'), jsonb_path_query_array('["xy"]', '$[*] ? (@ starts with "x")');
---
jsonb_path_query | jsonb_path_query_array | jsonb_path_query_array
-3 | ["1"] | ["xy"]
SELECT 1

SELECT jsonb_path_query('{"a":1}', 'strict $.b');
---
2203A JSON object does not contain key "b"

SELECT jsonb_path_query('{"a":1}', '$.a.');
---
42601 syntax error at end of jsonpath input

SELECT jsonb_path_query('{"a":1}', '$.a.datetime()');
---
22031 jsonpath item method .datetime() can only be applied to a string

SELECT '{"a":1}'::jsonb @? 'strict $.b', '{"a":1}'::jsonb @@ '$.a';
---
?column? | ?column?
NULL | NULL
SELECT 1
