# SET assigns to parts of documents.
CREATE TABLE d (id int primary key, doc jsonb, a int[], j json); INSERT INTO d VALUES (1, '{"a":[1]}', '{1,2}', '{}'), (2, NULL, NULL, NULL);
---
CREATE TABLE
INSERT 0 2

UPDATE d SET doc['k'] = '1' RETURNING doc;
---
doc
{"a": [1], "k": 1}
{"k": 1}
UPDATE 2

UPDATE d SET a[1] = 5 RETURNING a;
---
a
{5,2}
{5}
UPDATE 2

SELECT doc['a'][0] FROM d ORDER BY id;
---
doc
1
NULL
SELECT 2

UPDATE d SET doc['x'][2]['y'] = '"s"', doc['a'][-1] = to_jsonb(id), doc['n'] = NULL WHERE id = 1 RETURNING doc;
---
doc
{"a": [1], "k": 1, "n": null, "x": [null, null, {"y": "s"}]}
UPDATE 1

UPDATE d SET doc = NULL WHERE id = 2; UPDATE d SET doc[1] = '{}' WHERE id IN (SELECT 2) RETURNING doc;
---
UPDATE 1
doc
[null, {}]
UPDATE 1

UPDATE d SET doc['k']['deep'] = '1' WHERE id = 1;
---
22023 cannot replace existing key
detail: The path assumes key is a composite object, but it is a scalar value.

UPDATE d SET doc['a']['b'] = '1' WHERE id = 1;
---
22P02 path element at position 2 is not an integer: "b"

UPDATE d SET doc['a'][-5] = '1' WHERE id = 1;
---
22023 path element at position 2 is out of range: -5

UPDATE d SET doc[NULL] = '1';
---
22004 jsonb subscript in assignment must not be null

UPDATE d SET j['a'] = '1';
---
42804 cannot subscript type json because it does not support subscripting

INSERT INTO d (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET doc['id' || d.id] = 'true' RETURNING doc;
---
doc
{"a": [1], "k": 1, "n": null, "x": [null, null, {"y": "s"}], "id1": true}
INSERT 0 1

# A whole row is no value for a column.
CREATE TABLE k (id INT PRIMARY KEY, x INT); INSERT INTO k VALUES (1, 1);
---
CREATE TABLE
INSERT 0 1

UPDATE k SET x = v.* FROM (VALUES (70, 80)) v(x, y) RETURNING k.x;
---
42804 column "x" is of type integer but expression is of type record
hint: You will need to rewrite or cast the expression.

UPDATE k SET x = (v.*) FROM (VALUES (70, 80)) v(x, y);
---
42804 column "x" is of type integer but expression is of type record
hint: You will need to rewrite or cast the expression.

INSERT INTO k VALUES (1,1) ON CONFLICT (id) DO UPDATE SET x = excluded.*;
---
42804 column "x" is of type integer but expression is of type record
hint: You will need to rewrite or cast the expression.

UPDATE k SET (id, x) = ROW(2, 3) RETURNING *;
---
id | x
2 | 3
UPDATE 1
