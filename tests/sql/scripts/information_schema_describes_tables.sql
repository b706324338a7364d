# information_schema has PostgreSQL's tables and columns, and shows the session's database.

CREATE SCHEMA shop;
---
CREATE SCHEMA

CREATE TABLE customers (id INT PRIMARY KEY, name VARCHAR(10) NOT NULL DEFAULT 'x', UNIQUE (name, id));
---
CREATE TABLE

CREATE TABLE shop.orders (id BIGINT GENERATED ALWAYS AS IDENTITY, customer INT REFERENCES customers ON DELETE CASCADE, price DECIMAL(10, 2) CHECK (price > 0), at TIMESTAMPTZ(3));
---
CREATE TABLE

CREATE SEQUENCE numbers INCREMENT -1 MINVALUE 5 MAXVALUE 1000 START WITH 15;
---
CREATE SEQUENCE

SELECT table_catalog, table_schema, table_name, table_type FROM information_schema.tables WHERE table_schema NOT IN ('pg_catalog', 'information_schema');
---
table_catalog | table_schema | table_name | table_type
defaultdb | public | customers | BASE TABLE
defaultdb | shop | orders | BASE TABLE
SELECT 2

SELECT table_name, column_name, ordinal_position, column_default, is_nullable, data_type, udt_name, is_identity FROM information_schema.columns WHERE table_schema NOT IN ('pg_catalog', 'information_schema');
---
table_name | column_name | ordinal_position | column_default | is_nullable | data_type | udt_name | is_identity
customers | id | 1 | NULL | NO | integer | int4 | NO
customers | name | 2 | 'x'::character varying | NO | character varying | varchar | NO
orders | id | 1 | NULL | NO | bigint | int8 | YES
orders | customer | 2 | NULL | YES | integer | int4 | NO
orders | price | 3 | NULL | YES | numeric | numeric | NO
orders | at | 4 | NULL | YES | timestamp with time zone | timestamptz | NO
SELECT 6

SELECT column_name, character_maximum_length, numeric_precision, numeric_precision_radix, numeric_scale, datetime_precision FROM information_schema.columns WHERE table_schema NOT IN ('pg_catalog', 'information_schema');
---
column_name | character_maximum_length | numeric_precision | numeric_precision_radix | numeric_scale | datetime_precision
id | NULL | 32 | 2 | 0 | NULL
name | 10 | NULL | NULL | NULL | NULL
id | NULL | 64 | 2 | 0 | NULL
customer | NULL | 32 | 2 | 0 | NULL
price | NULL | 10 | 10 | 2 | NULL
at | NULL | NULL | NULL | NULL | 3
SELECT 6

SELECT constraint_schema, constraint_name, table_name, constraint_type FROM information_schema.table_constraints;
---
constraint_schema | constraint_name | table_name | constraint_type
public | customers_pkey | customers | PRIMARY KEY
public | customers_name_id_key | customers | UNIQUE
shop | orders_price_check | orders | CHECK
shop | orders_customer_fkey | orders | FOREIGN KEY
SELECT 4

SELECT constraint_name, column_name, ordinal_position, position_in_unique_constraint FROM information_schema.key_column_usage;
---
constraint_name | column_name | ordinal_position | position_in_unique_constraint
customers_pkey | id | 1 | NULL
customers_name_id_key | name | 1 | NULL
customers_name_id_key | id | 2 | NULL
orders_customer_fkey | customer | 1 | 1
SELECT 4

SELECT constraint_name, unique_constraint_name, match_option, update_rule, delete_rule FROM information_schema.referential_constraints;
---
constraint_name | unique_constraint_name | match_option | update_rule | delete_rule
orders_customer_fkey | customers_pkey | NONE | NO ACTION | CASCADE
SELECT 1

SELECT table_name, column_name, constraint_name FROM information_schema.constraint_column_usage;
---
table_name | column_name | constraint_name
customers | id | customers_pkey
customers | id | customers_name_id_key
customers | name | customers_name_id_key
orders | price | orders_price_check
customers | id | orders_customer_fkey
SELECT 5

SELECT constraint_name, check_clause FROM information_schema.check_constraints;
---
constraint_name | check_clause
orders_price_check | ((price > (0)::numeric))
SELECT 1

SELECT * FROM information_schema.sequences;
---
sequence_catalog | sequence_schema | sequence_name | data_type | numeric_precision | numeric_precision_radix | numeric_scale | start_value | minimum_value | maximum_value | increment | cycle_option
defaultdb | public | numbers | bigint | 64 | 2 | 0 | 15 | 5 | 1000 | -1 | NO
SELECT 1

SELECT schema_name FROM information_schema.schemata;
---
schema_name
information_schema
pg_catalog
public
shop
system
SELECT 5

BEGIN;
---
BEGIN

CREATE TABLE more (a INT);
---
CREATE TABLE

SELECT table_name FROM information_schema.tables WHERE table_schema = 'public';
---
table_name
customers
more
SELECT 2

ROLLBACK;
---
ROLLBACK

SELECT * FROM information_schema.tabels;
---
42P01 relation "information_schema.tabels" does not exist
hint: did you mean "tables"?

DROP TABLE information_schema.tables;
---
42809 "information_schema.tables" is a virtual table: it can only be read

INSERT INTO information_schema.tables VALUES ('x');
---
55000 cannot insert into view "tables"
detail: This view can only be read.

CREATE TABLE information_schema.mine (a INT);
---
42501 schema "information_schema" has virtual tables only: nothing can be made or changed in it
hint: Use schema "public".

# SERIAL is a default, and not an identity column.
CREATE TABLE counted (a SERIAL, b INT GENERATED BY DEFAULT AS IDENTITY);
SELECT column_name, column_default, is_identity FROM information_schema.columns WHERE table_name = 'counted';
SELECT adnum, pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'counted'::regclass;
SELECT attname, attidentity FROM pg_attribute WHERE attrelid = 'counted'::regclass AND attnum > 0;
---
CREATE TABLE
column_name | column_default | is_identity
a | nextval('counted_a_seq'::regclass) | NO
b | NULL | YES
SELECT 2
adnum | pg_get_expr
1 | nextval('counted_a_seq'::regclass)
SELECT 1
attname | attidentity
a | 
b | d
SELECT 2
