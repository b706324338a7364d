CREATE TABLE t (id INT PRIMARY KEY, a INT UNIQUE, b INT CONSTRAINT positive CHECK (b > 0));
CREATE UNIQUE INDEX adopted ON t (b);
CREATE INDEX plain ON t (a, b);
COMMENT ON INDEX t_pkey IS 'index of the key';
COMMENT ON CONSTRAINT t_pkey ON t IS 'key';
COMMENT ON CONSTRAINT t_a_key ON t IS 'unique';
COMMENT ON CONSTRAINT positive ON t IS 'check';
COMMENT ON INDEX adopted IS 'stays with the index';
COMMENT ON INDEX plain IS 'plain';
ALTER TABLE t ADD UNIQUE USING INDEX adopted;
CREATE TABLE with_comments (LIKE t INCLUDING ALL);
CREATE TABLE without_comments (LIKE t INCLUDING ALL EXCLUDING COMMENTS);
---
CREATE TABLE
CREATE INDEX
CREATE INDEX
COMMENT
COMMENT
COMMENT
COMMENT
COMMENT
COMMENT
ALTER TABLE
CREATE TABLE
CREATE TABLE

SELECT relname, obj_description(oid, 'pg_class') FROM pg_class WHERE relkind = 'i' AND relnamespace = 'public'::regnamespace ORDER BY 1;
---
relname | obj_description
adopted | stays with the index
plain | plain
t_a_key | NULL
t_pkey | index of the key
with_comments_a_b_idx | plain
with_comments_a_key | NULL
with_comments_b_key | stays with the index
with_comments_pkey | index of the key
without_comments_a_b_idx | NULL
without_comments_a_key | NULL
without_comments_b_key | NULL
without_comments_pkey | NULL
SELECT 12

SELECT conrelid::regclass::text, conname, description FROM pg_constraint k
JOIN pg_description ON objoid = k.oid AND classoid = 'pg_constraint'::regclass ORDER BY 1, 2;
---
conrelid | conname | description
t | positive | check
t | t_a_key | unique
t | t_pkey | key
with_comments | positive | check
SELECT 4

SHOW CREATE TABLE t;
---
table_name | create_statement
t | CREATE TABLE t (
    id integer NOT NULL,
    a integer,
    b integer,
    CONSTRAINT t_pkey PRIMARY KEY (id),
    CONSTRAINT t_a_key UNIQUE (a),
    CONSTRAINT adopted UNIQUE (b),
    CONSTRAINT positive CHECK (b > 0)
);
CREATE INDEX plain ON t (a, b);
COMMENT ON CONSTRAINT t_pkey ON t IS 'key';
COMMENT ON INDEX t_pkey IS 'index of the key';
COMMENT ON CONSTRAINT t_a_key ON t IS 'unique';
COMMENT ON INDEX adopted IS 'stays with the index';
COMMENT ON INDEX plain IS 'plain';
COMMENT ON CONSTRAINT positive ON t IS 'check'
SHOW
