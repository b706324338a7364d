# Each address of pg_depend has a description and an identity.

CREATE SCHEMA shop; CREATE TABLE shop.orders (a INT, b TEXT DEFAULT 'x', PRIMARY KEY (b, a)); CREATE SEQUENCE tickets;
---
CREATE SCHEMA
CREATE TABLE
CREATE SEQUENCE

SELECT pg_describe_object(classid, objid, objsubid) AS object, i.type, i.identity FROM pg_depend, pg_identify_object(refclassid, refobjid, refobjsubid) i WHERE refobjid = 'shop.orders'::regclass ORDER BY 1, 3;
---
object | type | identity
constraint orders_pkey on table shop.orders | table column | shop.orders.a
constraint orders_pkey on table shop.orders | table column | shop.orders.b
default value for column b of table shop.orders | table column | shop.orders.b
type shop.orders | table | shop.orders
SELECT 4

SELECT pg_describe_object(1259, 999, 0), (pg_identify_object(1259, 999, 0)).type;
---
pg_describe_object | type
NULL | relation
SELECT 1

SELECT pg_describe_object(999, 1, 0);
---
22023 unrecognized object class: 999

# As in PostgreSQL, the columns of a key come in the order of the table here.

SELECT column_name FROM information_schema.constraint_column_usage;
---
column_name
a
b
SELECT 2

# The catalogue lists itself.

SELECT table_schema, table_type, count(*) AS columns FROM information_schema.tables JOIN information_schema.columns USING (table_schema, table_name) WHERE table_name IN ('pg_class', 'schemata') GROUP BY 1, 2 ORDER BY 1;
---
table_schema | table_type | columns
information_schema | VIEW | 7
pg_catalog | VIEW | 33
SELECT 2

# A domain of information_schema with a constraint works in casts only.

SELECT (-1)::information_schema.cardinal_number;
---
23514 value for domain information_schema.cardinal_number violates check constraint "cardinal_number_domain_check"

CREATE TABLE copied (name information_schema.sql_identifier, answer information_schema.yes_or_no);
---
0A000 the type information_schema.yes_or_no is supported only in a cast of a single value
hint: Use character varying(3) with a CHECK constraint.

SELECT pg_sequence_last_value('tickets') AS before, nextval('tickets'), pg_sequence_last_value('tickets') AS after;
---
before | nextval | after
NULL | 1 | 1
SELECT 1

# pg_statistic has what pg_stats has.

INSERT INTO shop.orders SELECT n FROM generate_series(1, 20) n; ANALYZE shop.orders;
---
INSERT 0 20
ANALYZE

SELECT staattnum, stanullfrac, stadistinct, stakind1, stanumbers1 FROM pg_statistic WHERE starelid = 'shop.orders'::regclass AND staattnum = 2;
---
staattnum | stanullfrac | stadistinct | stakind1 | stanumbers1
2 | 0 | 1 | 1 | {1}
SELECT 1

# What dsdb lacks is refused with the reason.

SELECT lo_import('/nowhere');
---
0A000 the function lo_import is not supported
detail: Nodes give no role their files. Use \lo_import and \lo_export of psql, or lo_from_bytea and lo_get.

SELECT * FROM information_schema.sql_features;
---
42P01 relation "information_schema.sql_features" does not exist
hint: dsdb states no conformance to the SQL standard.
