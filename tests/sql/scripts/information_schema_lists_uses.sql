# The tables of information_schema that tell what uses a type, a column or a function.  The rows are those of PostgreSQL.

CREATE FUNCTION is_good(n int) RETURNS bool IMMUTABLE RETURN n > 0;
---
CREATE FUNCTION

CREATE DOMAIN amount AS int NOT NULL CHECK (is_good(VALUE));
---
CREATE DOMAIN

CREATE TYPE address AS (street varchar(20), number amount, tags text[]);
---
CREATE TYPE

CREATE TABLE shop (id int PRIMARY KEY CHECK (is_good(id)), stock amount, place address);
---
CREATE TABLE

CREATE VIEW good AS SELECT is_good(id) FROM shop WHERE stock > 1;
---
CREATE VIEW

CREATE TRIGGER quiet BEFORE UPDATE OF stock, place ON shop FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
---
CREATE TRIGGER

SELECT user_defined_type_name, user_defined_type_category FROM information_schema.user_defined_types;
---
user_defined_type_name | user_defined_type_category
address | STRUCTURED
SELECT 1

SELECT attribute_name, is_nullable, data_type, character_maximum_length, attribute_udt_name FROM information_schema.attributes ORDER BY ordinal_position;
---
attribute_name | is_nullable | data_type | character_maximum_length | attribute_udt_name
street | YES | character varying | 20 | varchar
number | NO | USER-DEFINED | NULL | amount
tags | YES | ARRAY | NULL | _text
SELECT 3

SELECT domain_name, table_name, column_name FROM information_schema.column_domain_usage WHERE table_schema = 'public';
---
domain_name | table_name | column_name
amount | shop | stock
SELECT 1

SELECT udt_schema, udt_name, column_name FROM information_schema.column_udt_usage WHERE table_name = 'shop' ORDER BY 3;
---
udt_schema | udt_name | column_name
pg_catalog | int4 | id
public | address | place
pg_catalog | int4 | stock
SELECT 3

SELECT udt_name, domain_name FROM information_schema.domain_udt_usage WHERE domain_schema = 'public';
---
udt_name | domain_name
int4 | amount
SELECT 1

SELECT trigger_name, event_object_column FROM information_schema.triggered_update_columns ORDER BY 2;
---
trigger_name | event_object_column
quiet | place
quiet | stock
SELECT 2

SELECT table_name, column_name FROM information_schema.view_column_usage WHERE view_name = 'good' ORDER BY 2;
---
table_name | column_name
shop | id
shop | stock
SELECT 2

SELECT table_name, routine_name FROM information_schema.view_routine_usage JOIN information_schema.routines USING (specific_name) WHERE table_schema = 'public';
---
table_name | routine_name
good | is_good
SELECT 1

SELECT constraint_name, routine_name FROM information_schema.check_constraint_routine_usage JOIN information_schema.routines USING (specific_name) ORDER BY 1;
---
constraint_name | routine_name
amount_check | is_good
shop_id_check | is_good
SELECT 2

CREATE SEQUENCE numbers;
---
CREATE SEQUENCE

GRANT USAGE ON SEQUENCE numbers TO PUBLIC;
---
GRANT

GRANT SELECT (stock) ON shop TO PUBLIC;
---
GRANT

SELECT column_name, privilege_type FROM information_schema.role_column_grants WHERE table_name = 'shop' AND grantee = 'PUBLIC';
---
column_name | privilege_type
stock | SELECT
SELECT 1

SELECT grantee, object_type FROM information_schema.role_usage_grants WHERE object_name = 'numbers' ORDER BY 1;
---
grantee | object_type
PUBLIC | SEQUENCE
root | SEQUENCE
SELECT 2
