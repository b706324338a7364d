# A default that does not fit its column fails only the writes that use it, so a dump with one can be loaded.
CREATE TABLE t (id int PRIMARY KEY, n numeric(5) DEFAULT 3000000000, s smallint DEFAULT 100000, v varchar(2) DEFAULT 'long', c char(2) DEFAULT 'long');
---
CREATE TABLE

SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef ORDER BY adnum;
---
pg_get_expr
'3000000000'::bigint
100000
'long'::character varying
'long'::bpchar
SELECT 4

INSERT INTO t VALUES (1, 1, 1, 'a', 'a');
---
INSERT 0 1

INSERT INTO t VALUES (2, DEFAULT, 1, 'a', 'a');
---
22003 numeric field overflow
detail: A field with precision 5, scale 0 must round to an absolute value less than 10^5.

INSERT INTO t (id, n, s, c) SELECT g, 1, 1, 'a' FROM generate_series(2, 3) g;
---
22001 value too long for type character varying(2)

INSERT INTO t (id, n, s, v) VALUES (2, 1, 1, 'a');
---
22001 value too long for type character(2)

UPDATE t SET s = DEFAULT;
---
22003 smallint out of range

ALTER TABLE t ADD x varchar(2) DEFAULT 'long';
---
22001 value too long for type character varying(2)

ALTER TABLE t ALTER s SET DEFAULT '100000';
---
22003 value "100000" is out of range for type smallint

ALTER TABLE t ALTER v TYPE varchar(3), ALTER n SET DEFAULT '123456';
---
ALTER TABLE

UPDATE t SET n = DEFAULT;
---
22003 numeric field overflow
detail: A field with precision 5, scale 0 must round to an absolute value less than 10^5.

ALTER TABLE t ALTER v TYPE varchar(4);
---
ALTER TABLE

UPDATE t SET v = DEFAULT RETURNING *;
---
id | n | s | v | c
1 | 1 | 1 | long | a 
UPDATE 1
