CREATE TABLE t (b box DEFAULT '0,0,1,1' CHECK (b && '0,0,9,9')); CREATE VIEW v AS SELECT '0,0,2,2'::box AS b;
---
CREATE TABLE
CREATE VIEW

CREATE TABLE box (side int); CREATE TYPE xid AS (n int); CREATE FUNCTION xmlcomment(text) RETURNS text RETURN 'mine';
---
CREATE TABLE
CREATE TYPE
CREATE FUNCTION

CREATE FUNCTION doubled(given box) RETURNS box LANGUAGE plpgsql AS $$DECLARE b box; BEGIN b.side := 2 * given.side; RETURN b; END$$;
---
CREATE FUNCTION

SELECT doubled(ROW(1)::box), ROW(3)::xid, xmlcomment('a');
---
doubled | row | xmlcomment
(2) | (3) | mine
SELECT 1

# Definitions keep the built-in type, whether they are older than the table or younger.
CREATE TABLE u (LIKE t INCLUDING ALL, own box, CHECK (b <@ '0,0,5,5')); INSERT INTO u DEFAULT VALUES; SELECT * FROM u, v;
---
CREATE TABLE
INSERT 0 1
b | own | b
(1,1),(0,0) | NULL | (2,2),(0,0)
SELECT 1

SHOW CREATE TABLE u;
---
table_name | create_statement
u | CREATE TABLE u (
    b pg_catalog.box DEFAULT '(1,1),(0,0)'::pg_catalog.box,
    own public.box,
    CONSTRAINT t_b_check CHECK (b && '(9,9),(0,0)'::pg_catalog.box),
    CONSTRAINT u_b_check CHECK (b <@ '(5,5),(0,0)'::pg_catalog.box)
)
SHOW

CREATE DOMAIN circle AS int; CREATE FUNCTION "xmlconcat"(int, int) RETURNS int RETURN $1 + $2;
CREATE VIEW sums AS SELECT xmlconcat(1, 2) AS three;
SELECT circle('1') + circle(2), xmlconcat(1, 2), three, '{"a": 1}' ?| '{a}' AS has_key FROM sums;
---
CREATE DOMAIN
CREATE FUNCTION
CREATE VIEW
?column? | xmlconcat | three | has_key
3 | 3 | 3 | t
SELECT 1
