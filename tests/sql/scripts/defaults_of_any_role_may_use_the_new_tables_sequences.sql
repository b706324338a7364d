CREATE ROLE ann;
CREATE SEQUENCE foreign_numbers;
GRANT ALL ON SCHEMA public TO ann;
SET ROLE ann;
CREATE TABLE t (a serial, b bigint DEFAULT nextval('t_a_seq') * 2, c bigint DEFAULT nextval('t_a_seq'));
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE SEQUENCE
GRANT
SET
CREATE TABLE

INSERT INTO t DEFAULT VALUES RETURNING *;
---
a | b | c
1 | 4 | 3
INSERT 0 1

SELECT sequenceowner FROM pg_sequences WHERE sequencename = 't_a_seq';
---
sequenceowner
ann
SELECT 1

SELECT nextval('foreign_numbers');
---
42501 permission denied for sequence foreign_numbers
