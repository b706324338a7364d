CREATE TABLE t (a TEXT DEFAULT lower('X'), b DATE DEFAULT '2020-01-01', c TEXT DEFAULT 'a' || 'b', d TIMESTAMPTZ DEFAULT now() + interval '1 day');
---
CREATE TABLE

SHOW COLUMNS FROM t;
---
column_name | data_type | is_nullable | column_default | is_primary_key
a | text | t | LOWER('X') | f
b | date | t | '2020-01-01' | f
c | text | t | 'a' || 'b' | f
d | timestamp with time zone | t | NOW() + CAST('1 day' AS INTERVAL) | f
SHOW
