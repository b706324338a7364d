CREATE TABLE t (id int PRIMARY KEY, state text, secret int);
INSERT INTO t SELECT g, CASE WHEN g <= 30 THEN 'a b' WHEN g <= 33 THEN 'x' || g END, g % 2 FROM generate_series(1, 40) g;
CREATE USER ann; GRANT SELECT (id, state) ON t TO ann; ANALYZE t;
---
CREATE TABLE
INSERT 0 40
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
GRANT
ANALYZE

SELECT attname, null_frac, n_distinct, most_common_vals, most_common_freqs, left(histogram_bounds, 16) FROM pg_stats WHERE tablename = 't' ORDER BY 1;
---
attname | null_frac | n_distinct | most_common_vals | most_common_freqs | left
id | 0 | -1 | NULL | NULL | {1,2,3,4,5,6,7,8
secret | 0 | 2 | {1,0} | {0.5,0.5} | NULL
state | 0.175 | 4 | {"a b"} | {0.75} | {x31,x32,x33}
SELECT 3

-- session ann
SELECT attname FROM pg_stats ORDER BY 1;
---
attname
id
state
SELECT 2

# Policies hide rows, so they hide the values of all columns.
ALTER TABLE t ENABLE ROW LEVEL SECURITY;
---
ALTER TABLE

-- session ann
SELECT attname FROM pg_stats ORDER BY 1;
---
attname
SELECT 0
