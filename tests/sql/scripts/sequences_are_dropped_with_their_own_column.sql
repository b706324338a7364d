CREATE TABLE t (id SERIAL, a INT, b INT, n SERIAL);
ALTER TABLE t ALTER a SET DEFAULT nextval('t_id_seq'), ALTER b SET DEFAULT nextval('t_id_seq');
CREATE TABLE u (x INT DEFAULT nextval('t_id_seq'));
---
CREATE TABLE
ALTER TABLE
CREATE TABLE

# A column that only uses the sequence leaves it.
ALTER TABLE t DROP a;
INSERT INTO t DEFAULT VALUES RETURNING *;
---
ALTER TABLE
id | b | n
1 | 2 | 1
INSERT 0 1

ALTER TABLE t DROP id;
---
2BP01 cannot drop column id of table t because other objects depend on it
detail: default value for column b of table t depends on sequence t_id_seq
hint: Use DROP ... CASCADE to drop the dependent objects too.

ALTER TABLE t DROP id CASCADE;
INSERT INTO t DEFAULT VALUES RETURNING *;
INSERT INTO u DEFAULT VALUES RETURNING *;
---
notice: 00000 drop cascades to default value for column b of table t
notice: 00000 drop cascades to default value for column x of table u
ALTER TABLE
b | n
NULL | 2
INSERT 0 1
x
NULL
INSERT 0 1

# The sequence of a SERIAL keeps its type without the default.  Copies of the table share it from then on.
ALTER TABLE t ALTER n DROP DEFAULT;
ALTER TABLE t ALTER n SET DEFAULT nextval('t_n_seq');
CREATE TABLE copied (LIKE t INCLUDING ALL);
SELECT sequencename, data_type::text FROM pg_sequences WHERE schemaname = 'public';
---
ALTER TABLE
ALTER TABLE
CREATE TABLE
sequencename | data_type
t_n_seq | integer
SELECT 1
