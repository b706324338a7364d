CREATE SCHEMA app;
---
CREATE SCHEMA

CREATE DOMAIN app.amount numeric(6,2) DEFAULT 1 CHECK (VALUE >= 0);
---
CREATE DOMAIN

CREATE DOMAIN small app.amount;
---
CREATE DOMAIN

CREATE DOMAIN email varchar(50) NOT NULL CHECK (VALUE LIKE '%@%' AND length(VALUE) > 3);
---
CREATE DOMAIN

CREATE TABLE t (id int PRIMARY KEY, a app.amount, s small, e email);
---
CREATE TABLE

INSERT INTO t VALUES (1, 5, 500, 'a@bc'), (2, NULL, 1, 'b@cd');
---
INSERT 0 2

CREATE VIEW v AS SELECT (id * 200)::small AS s FROM t;
---
CREATE VIEW

# New constraints are checked in all columns, also of domains over this one.
ALTER DOMAIN app.amount SET NOT NULL;
---
23502 column "a" of table "t" contains null values

ALTER DOMAIN app.amount ADD CHECK (VALUE < 100);
---
23514 column "s" of table "t" contains values that violate the new constraint

ALTER DOMAIN app.amount ADD CHECK (VALUE < 100) NOT VALID;
---
ALTER DOMAIN

UPDATE t SET a = 7;
---
UPDATE 2

UPDATE t SET s = s + 0;
---
23514 value for domain small violates check constraint "amount_check1"

SELECT * FROM v;
---
23514 value for domain small violates check constraint "amount_check1"

ALTER DOMAIN app.amount VALIDATE CONSTRAINT amount_check1;
---
23514 column "s" of table "t" contains values that violate the new constraint

ALTER DOMAIN app.amount RENAME CONSTRAINT amount_check1 TO below;
---
ALTER DOMAIN

COMMENT ON CONSTRAINT below ON DOMAIN app.amount IS 'for now';
---
COMMENT

COMMENT ON DOMAIN email IS 'an address';
---
COMMENT

SELECT conname, contypid::regtype, convalidated, pg_get_constraintdef(oid), pg_get_constraintdef(oid, true), obj_description(oid, 'pg_constraint') FROM pg_constraint WHERE contypid > 16000 ORDER BY 1;
---
conname | contypid | convalidated | pg_get_constraintdef | pg_get_constraintdef | obj_description
amount_check | app.amount | t | CHECK ((VALUE >= (0)::numeric)) | CHECK (VALUE >= 0::numeric) | NULL
below | app.amount | f | CHECK ((VALUE < (100)::numeric)) NOT VALID | CHECK (VALUE < 100::numeric) NOT VALID | for now
email_check | email | t | CHECK ((((VALUE)::text ~~ '%@%'::text) AND (length((VALUE)::text) > 3))) | CHECK (VALUE::text ~~ '%@%'::text AND length(VALUE::text) > 3) | NULL
SELECT 3

BEGIN;
---
BEGIN

UPDATE t SET s = 50;
---
UPDATE 2

ALTER DOMAIN app.amount VALIDATE CONSTRAINT below;
---
ALTER DOMAIN

ALTER DOMAIN app.amount SET NOT NULL;
---
ALTER DOMAIN

ALTER DOMAIN app.amount DROP DEFAULT;
---
ALTER DOMAIN

INSERT INTO t (id, e) VALUES (3, 'c@de');
---
23502 domain app.amount does not allow null values

ROLLBACK;
---
ROLLBACK

ALTER DOMAIN app.amount DROP CONSTRAINT below;
---
ALTER DOMAIN

ALTER DOMAIN app.amount DROP CONSTRAINT below;
---
42704 constraint "below" of domain "amount" does not exist

ALTER DOMAIN app.amount DROP CONSTRAINT IF EXISTS below;
---
notice: 00000 constraint "below" of domain "app.amount" does not exist, skipping
ALTER DOMAIN

ALTER DOMAIN app.amount ADD CONSTRAINT amount_check CHECK (true);
---
42710 constraint "amount_check" for domain "amount" already exists

ALTER DOMAIN t DROP NOT NULL;
---
42809 t is not a domain

ALTER DOMAIN email RENAME TO address;
---
ALTER DOMAIN

ALTER DOMAIN address SET SCHEMA app;
---
ALTER DOMAIN

INSERT INTO t (id, e) VALUES (3, 'none');
---
23514 value for domain app.address violates check constraint "email_check"

SELECT pg_get_viewdef('v') LIKE '%::small%', sum(s) FROM v;
---
?column? | sum
t | 600.00
SELECT 1

SELECT typname, typtype, typcategory, typlen, typbasetype::regtype, format_type(typbasetype, typtypmod), typnotnull, typdefault, typarray::regtype, obj_description(oid, 'pg_type') FROM pg_type WHERE typtype = 'd' AND oid > 16000 ORDER BY 1;
---
typname | typtype | typcategory | typlen | typbasetype | format_type | typnotnull | typdefault | typarray | obj_description
address | d | S | -1 | character varying | character varying(50) | t | NULL | app.address[] | an address
amount | d | N | -1 | numeric | numeric(6,2) | f | 1 | app.amount[] | NULL
small | d | N | -1 | app.amount | app.amount | f | 1 | small[] | NULL
SELECT 3

SELECT domain_schema, domain_name, data_type, character_maximum_length, numeric_precision, domain_default, udt_name FROM information_schema.domains WHERE domain_schema = 'app' ORDER BY 2;
---
domain_schema | domain_name | data_type | character_maximum_length | numeric_precision | domain_default | udt_name
app | address | character varying | 50 | NULL | NULL | varchar
app | amount | numeric | NULL | 6 | 1 | numeric
SELECT 2

SELECT constraint_name, domain_name, check_clause FROM information_schema.domain_constraints NATURAL JOIN information_schema.check_constraints WHERE domain_schema = 'app' ORDER BY 1;
---
constraint_name | domain_name | check_clause
amount_check | amount | ((VALUE >= (0)::numeric))
email_check | address | ((((VALUE)::text ~~ '%@%'::text) AND (length((VALUE)::text) > 3)))
SELECT 2

SELECT column_name, data_type, is_nullable, column_default, domain_schema, domain_name, udt_name FROM information_schema.columns WHERE table_name = 't' AND column_name <> 's' ORDER BY 1;
---
column_name | data_type | is_nullable | column_default | domain_schema | domain_name | udt_name
a | numeric | YES | NULL | app | amount | numeric
e | character varying | NO | NULL | app | address | varchar
id | integer | NO | NULL | NULL | NULL | int4
SELECT 3

CREATE TABLE lists (items small[]);
---
CREATE TABLE

ALTER DOMAIN app.amount ADD CHECK (VALUE <> 13);
---
0A000 cannot alter type "amount" because column "lists.items" uses it

DROP TABLE lists;
---
DROP TABLE

DROP DOMAIN app.amount;
---
2BP01 cannot drop type app.amount because other objects depend on it
detail: type small depends on type app.amount
column s of table t depends on type small
view v depends on type small
column a of table t depends on type app.amount
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP DOMAIN t;
---
42809 "t" is not a domain

DROP DOMAIN app.amount CASCADE;
---
notice: 00000 drop cascades to 4 other objects
DETAIL:  drop cascades to type small
drop cascades to column s of table t
drop cascades to view v
drop cascades to column a of table t
DROP DOMAIN

SELECT * FROM t ORDER BY id;
---
id | e
1 | a@bc
2 | b@cd
SELECT 2
