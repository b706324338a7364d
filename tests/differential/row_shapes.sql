-- Literals and constructors in definitions follow the fields of their type
CREATE TYPE pair AS (n int, t text); CREATE TYPE nest AS (k int, one pair, many pair[])
CREATE DOMAIN spelt AS pair DEFAULT '(9,z)' CHECK (VALUE <> '(0,no)'::pair); CREATE DOMAIN built AS pair DEFAULT (8, 'y')
CREATE TABLE literals (id int PRIMARY KEY, a pair DEFAULT '(1,"a ""b")' CHECK (a <> '(0,no)'::pair), b pair[] DEFAULT '[2:3]={"(4,\"\")",NULL}', c nest DEFAULT '(1,"(5,e)","{""(6,f)""}")', d spelt, e bool GENERATED ALWAYS AS (a = '(2,b)'::pair) STORED)
CREATE TABLE constructors (id int PRIMARY KEY, a pair DEFAULT ROW(2, 'b') CHECK (a <> ROW(0, 'no')::pair), b pair[] DEFAULT ARRAY[ROW(1, 'a'), (2, 'b')]::pair[], c nest DEFAULT ROW(1, ROW(2, 'x'), NULL), d built, e pair GENERATED ALWAYS AS (ROW(id, 'g')::pair) STORED, f pair DEFAULT (1, 'k'))
CREATE TABLE others (id int PRIMARY KEY, t text DEFAULT ('(1,x)'::pair).t, plain text DEFAULT ROW(1, 'x')::text)
CREATE FUNCTION either(x pair DEFAULT '(7,q)', y pair DEFAULT ROW(6, 'p')) RETURNS pair[] LANGUAGE sql RETURN ARRAY[x, y, ROW(1, 'z')::pair, '(2,w)']
CREATE VIEW shown AS SELECT '(1,a)'::pair AS a, ROW(id, 'r')::pair AS b, either(ROW(1, 'f'), '(2,g)') AS c, ROW(id, ROW(2, t), NULL)::nest AS d, (id, t) IN ((1, 'x'), (5, 'y')) AS e FROM others
CREATE VIEW above AS SELECT (b).t, ROW(3, (a).t)::pair FROM shown
INSERT INTO literals (id) VALUES (1); INSERT INTO constructors (id) VALUES (1); INSERT INTO others (id) VALUES (1)
ALTER TYPE pair ADD ATTRIBUTE extra date
INSERT INTO literals (id) VALUES (2); TABLE literals ORDER BY id
INSERT INTO constructors (id) VALUES (2); TABLE constructors ORDER BY id
INSERT INTO others (id) VALUES (2); SELECT *, either() FROM shown ORDER BY b
INSERT INTO literals (id, a) VALUES (9, '(0,no,)')
INSERT INTO constructors (id, a) VALUES (9, '(0,no,)')
SELECT '(0,no,)'::spelt
SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'literals'::regclass ORDER BY adnum
ALTER TYPE pair RENAME ATTRIBUTE n TO m
TABLE above ORDER BY 1
ALTER TYPE pair DROP ATTRIBUTE extra, ADD ATTRIBUTE later int
ALTER TYPE pair DROP ATTRIBUTE m
ALTER TYPE nest DROP ATTRIBUTE k, ADD ATTRIBUTE k text
INSERT INTO literals (id) VALUES (3); TABLE literals ORDER BY id
INSERT INTO constructors (id) VALUES (3); TABLE constructors ORDER BY id
INSERT INTO others (id) VALUES (3) RETURNING *, either()
ALTER TYPE pair DROP ATTRIBUTE later
TABLE shown ORDER BY d
TABLE above
ALTER TYPE pair DROP ATTRIBUTE t

-- In an index
CREATE TYPE spot AS (x int, y int); CREATE TABLE spots (id int PRIMARY KEY, s spot); CREATE UNIQUE INDEX ON spots (s) WHERE s <> '(0,0)'::spot
INSERT INTO spots VALUES (1, '(0,0)'), (2, '(1,1)'); ALTER TYPE spot ADD ATTRIBUTE z int
INSERT INTO spots VALUES (3, '(0,0,)')
INSERT INTO spots VALUES (4, '(1,1,)')

-- The row type of a table
CREATE TABLE points (x int, y int); CREATE TABLE marks (id int PRIMARY KEY, a text DEFAULT '(1,2)'::points::text, b text DEFAULT ROW(3, 4)::points::text)
ALTER TABLE points ADD z int
INSERT INTO marks VALUES (1) RETURNING *
ALTER TABLE points DROP x
INSERT INTO marks VALUES (2) RETURNING *

-- An attribute that goes with its type
CREATE TYPE mood AS ENUM ('calm'); CREATE TYPE diary AS (m mood, day int); CREATE TABLE days (id int PRIMARY KEY, d int DEFAULT ('(calm,4)'::diary).day)
DROP TYPE mood CASCADE
INSERT INTO days VALUES (1) RETURNING *
