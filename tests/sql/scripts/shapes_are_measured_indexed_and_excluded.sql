SELECT point '1, 2.50', lseg '0,0,1,1', box '((0,3),(2,1))', line '(0,0),(1,2)', path '0,0,1,1', polygon '(0,0),(0,2),(2,0)', circle '1,2,3', '{0,0,1,1;2,2,3,3}'::box[] AS boxes;
---
point | lseg | box | line | path | polygon | circle | boxes
(1,2.5) | [(0,0),(1,1)] | (2,3),(0,1) | {2,-1,0} | ((0,0),(1,1)) | ((0,0),(0,2),(2,0)) | <(1,2),3> | {(1,1),(0,0);(3,3),(2,2)}
SELECT 1

SELECT circle '<(0,0),-1>';
---
22P02 invalid input syntax for type circle: "<(0,0),-1>"

CREATE TABLE plots (id int PRIMARY KEY, at point, land box, EXCLUDE USING gist (land WITH &&)); CREATE INDEX ON plots USING spgist (at);
---
CREATE TABLE
CREATE INDEX

INSERT INTO plots SELECT 10 * x + y, point(x, y), box(point(x, y), point(x + 0.5, y + 0.5)) FROM generate_series(0, 5) x, generate_series(0, 5) y;
---
INSERT 0 36

INSERT INTO plots VALUES (99, NULL, '1.5000009,1.2,1.7,1.3');
---
23P01 conflicting key value violates exclusion constraint "plots_land_excl"
detail: Key (land)=((1.7,1.3),(1.5000009,1.2)) conflicts with existing key (land)=((1.5,1.5),(1,1)).

SELECT id, at[1] AS y, land[0] AS corner, area(land), at <-> '0,0' AS distance, land * point '0,2' AS turned, land::polygon FROM plots WHERE at <@ circle '3,4.5,0.5' ORDER BY id;
---
id | y | corner | area | distance | turned | land
34 | 4 | (3.5,4.5) | 0.25 | 5 | (-8,7),(-9,6) | ((3,4),(3,4.5),(3.5,4.5),(3.5,4))
35 | 5 | (3.5,5.5) | 0.25 | 5.8309518948453 | (-10,7),(-11,6) | ((3,5),(3,5.5),(3.5,5.5),(3.5,5))
SELECT 2

UPDATE plots SET at[0] = -7 WHERE land @> point '0.2,0.2' RETURNING at;
---
at
(-7,0)
UPDATE 1

SELECT id FROM plots WHERE at ~= '-7,0.0000005';
---
id
0
SELECT 1

# The equality of boxes compares their areas, so it serves no keys or groups.
SELECT count(*) FROM plots WHERE land = '0,0,1,0.25' AND land = ANY (ARRAY[land + at]);
---
count
36
SELECT 1

SELECT DISTINCT land FROM plots;
---
42883 could not identify an equality operator for type box
hint: Cast it to text.

SELECT ARRAY[at] = ARRAY[at] FROM plots;
---
42883 could not identify an equality operator for type point[]
hint: Cast it to text.

CREATE INDEX ON plots (at);
---
42704 data type point has no default operator class for access method "btree"

SELECT s # '0,2,2,0' AS crossing, (s # '0,1,2,3') IS NULL AS is_parallel, point '2,0' ## s AS nearest, s ?-| '0,2,2,0' AS is_normal, @-@ s AS length FROM (VALUES (lseg '0,0,2,2')) v (s);
---
crossing | is_parallel | nearest | is_normal | length
(1,1) | t | (1,1) | t | 2.8284271247461903
SELECT 1

# The second triangle has all its corners in the polygon, but spans its notch.
SELECT polygon '0,0,0,4,2,1,4,4,4,0' @> t::polygon AS contains FROM (VALUES ('0,0,2,1,4,0'), ('0,4,4,4,2,1')) v (t);
---
contains
t
f
SELECT 2

# Users' types, tables and functions of these names come first.
CREATE TYPE line AS (width int); CREATE FUNCTION area(int) RETURNS int RETURN $1 * $1; CREATE TABLE path (way path); INSERT INTO path VALUES ('1,2'::pg_catalog.path);
---
CREATE TYPE
CREATE FUNCTION
CREATE TABLE
INSERT 0 1

SELECT width('(3)'::line), area('3'), '{1,2,3}'::pg_catalog.line;
---
width | area | line
3 | 9 | {1,2,3}
SELECT 1

DO $$DECLARE r path%ROWTYPE; w path.way%TYPE; BEGIN SELECT * INTO r FROM path; w := r.way; RAISE NOTICE '%', w; END$$;
---
notice: 00000 ((1,2))
DO

CREATE VIEW level AS SELECT ?- lseg '0,0,1,0' AS is_level; SELECT * FROM level;
---
CREATE VIEW
is_level
t
SELECT 1
