# Composite types are created, stored in columns, and changed field by field.
CREATE TYPE mood AS ENUM ('sad', 'happy');
---
CREATE TYPE

CREATE TYPE money_of AS (amount numeric(8,2), currency varchar(3));
---
CREATE TYPE

CREATE TYPE item AS (name text, price money_of, tags text[], mood mood, at timestamp with time zone);
---
CREATE TYPE

CREATE TYPE nothing AS ();
---
CREATE TYPE

CREATE TYPE item AS (a int);
---
42710 type "item" already exists

CREATE TYPE twice AS (a int, a text);
---
42701 column "a" specified more than once

CREATE TYPE open AS (a record);
---
42P16 column "a" has pseudo-type record

CREATE TYPE missing AS (a nowhere);
---
42704 type "nowhere" does not exist

CREATE TABLE item (a int);
---
42P07 relation "item" already exists

CREATE TABLE orders (id int PRIMARY KEY, item item, prices money_of[] DEFAULT ARRAY[(0, 'EUR')::money_of], CHECK (((item).price).amount >= 0));
---
CREATE TABLE

CREATE INDEX ON orders (((item).name));
---
CREATE INDEX

INSERT INTO orders VALUES (1, ('pen', (1.005, 'EUR'), '{a,b}', 'happy', '2024-05-01 12:00Z'), '{"(1,USD)",NULL}'), (2, '(ink,"(2,CHF)",,sad,)', NULL);
---
INSERT 0 2

INSERT INTO orders VALUES (3, ('pen', (1, 'EURO'), NULL, NULL, NULL));
---
22001 value too long for type character varying(3)

INSERT INTO orders VALUES (3, ('pen', (-1, 'EUR'), NULL, NULL, NULL));
---
23514 new row for relation "orders" violates check constraint "orders_item_check"
detail: Failing row contains (3, (pen,"(-1.00,EUR)",,,), {"(0.00,EUR)"}).

INSERT INTO orders VALUES (3, ('pen', 1));
---
42846 cannot cast type record to item
detail: Input has too few columns.

INSERT INTO orders (id, item.name, item.price.amount, prices[1].currency) VALUES (3, 'cap', 7, 'JPY');
---
INSERT 0 1

INSERT INTO orders (item.mood, id) SELECT (item).mood, id + 10 FROM orders WHERE id = 1;
---
INSERT 0 1

INSERT INTO orders (id, item, item.name) VALUES (4, NULL, 'x');
---
42701 column "item" specified more than once

INSERT INTO orders (id, item.name) VALUES (4, DEFAULT);
---
0A000 cannot set a subfield to DEFAULT

SELECT * FROM orders ORDER BY item;
---
id | item | prices
3 | (cap,"(7.00,)",,,) | {"(,JPY)"}
2 | (ink,"(2.00,CHF)",,sad,) | NULL
1 | (pen,"(1.01,EUR)","{a,b}",happy,"2024-05-01 12:00:00+00") | {"(1.00,USD)",NULL}
11 | (,,,happy,) | {"(0.00,EUR)"}
SELECT 4

UPDATE orders SET item.price.amount = ((item).price).amount * 2, item.price.currency = 'GBP', item.tags[1] = 'z', prices[1].amount = 9 WHERE (item).name = 'pen' RETURNING *;
---
id | item | prices
1 | (pen,"(2.02,GBP)","{z,b}",happy,"2024-05-01 12:00:00+00") | {"(9.00,USD)",NULL}
UPDATE 1

UPDATE orders SET item.nothing = 1;
---
42703 cannot assign to field "nothing" of column "item" because there is no such column in data type item

UPDATE orders SET item.price = 1;
---
42804 subfield "price" is of type money_of but expression is of type integer
hint: You will need to rewrite or cast the expression.

UPDATE orders SET id.f = 1;
---
42804 cannot assign to field "f" of column "id" because its type integer is not a composite type

UPDATE orders SET item = NULL, item.name = 'x';
---
42601 multiple assignments to same column "item"

INSERT INTO orders (id) VALUES (2) ON CONFLICT (id) DO UPDATE SET item.name = 'again' RETURNING (item).*;
---
name | price | tags | mood | at
again | (2.00,CHF) | NULL | sad | NULL
INSERT 0 1

SELECT id, p.* FROM orders, unnest(prices) WITH ORDINALITY p ORDER BY id, ordinality;
---
id | amount | currency | ordinality
1 | 9.00 | USD | 1
1 | NULL | NULL | 2
3 | NULL | JPY | 1
11 | 0.00 | EUR | 1
SELECT 4

SELECT (item).price, count(*) FROM orders GROUP BY 1 ORDER BY 1;
---
price | count
(2.00,CHF) | 1
(2.02,GBP) | 1
(7.00,) | 1
NULL | 1
SELECT 4

SELECT (1, 'a')::money_of *= (1, 'a')::money_of AS same, ROW(1.0) = ROW(1.00) AS equal, x *<> y AS other, '()'::nothing FROM (SELECT ROW(1.0), ROW(1.00)) s(x, y);
---
same | equal | other | nothing
t | t | t | ()
SELECT 1

SELECT jsonb_populate_record(NULL::item, '{"name": 5, "price": {"amount": 1.5}, "tags": ["x", null], "mood": "sad", "other": 1}');
---
jsonb_populate_record
(5,"(1.50,)","{x,NULL}",sad,)
SELECT 1

SELECT * FROM json_populate_recordset((5, 'EUR')::money_of, '[{"amount": 1}, {"currency": null}]');
---
amount | currency
1.00 | EUR
5.00 | NULL
SELECT 2

SELECT * FROM jsonb_to_record('{"a": [{"amount": 1}, "(2,USD)"], "b": {"k": 1}}') AS r(a money_of[], b jsonb, c int);
---
a | b | c
{"(1.00,)","(2.00,USD)"} | {"k": 1} | NULL
SELECT 1

SELECT json_populate_record(NULL::item, '{"price": [1]}');
---
22023 cannot call populate_composite on an array

# Views and defaults keep their types, whatever these are called.
CREATE VIEW names AS SELECT id, (item).name, ((item).price).* FROM orders;
---
CREATE VIEW

CREATE VIEW whole AS SELECT o FROM orders o;
---
CREATE VIEW

SELECT pg_get_expr(adbin, adrelid) LIKE '%::money_of%' AS named FROM pg_attrdef;
---
named
t
SELECT 1

SELECT t.typname, t.typtype, t.typcategory, c.relkind, c.relnatts, pg_table_is_visible(c.oid), t.typarray::regtype, t.typrelid::regclass FROM pg_type t JOIN pg_class c ON c.reltype = t.oid WHERE t.typnamespace = 'public'::regnamespace ORDER BY 1;
---
typname | typtype | typcategory | relkind | relnatts | pg_table_is_visible | typarray | typrelid
item | c | C | c | 5 | t | item[] | item
money_of | c | C | c | 2 | t | money_of[] | money_of
names | c | C | v | 4 | t | names[] | names
nothing | c | C | c | 0 | t | nothing[] | nothing
orders | c | C | r | 3 | t | orders[] | orders
whole | c | C | v | 1 | t | whole[] | whole
SELECT 6

SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'item'::regclass ORDER BY attnum;
---
attname | format_type
name | text
price | money_of
tags | text[]
mood | mood
at | timestamp with time zone
SELECT 5

SELECT data_type, udt_name FROM information_schema.columns WHERE table_name = 'orders' ORDER BY ordinal_position;
---
data_type | udt_name
integer | int4
USER-DEFINED | item
ARRAY | _money_of
SELECT 3

COMMENT ON COLUMN item.name IS 'shown';
---
COMMENT

SELECT col_description('item'::regclass, 1);
---
col_description
shown
SELECT 1

# Stored values have NULL in a new attribute.
ALTER TABLE orders ADD COLUMN note text;
---
ALTER TABLE

ALTER TYPE item ADD ATTRIBUTE weight real, ADD ATTRIBUTE size int;
---
ALTER TYPE

ALTER TYPE item RENAME ATTRIBUTE tags TO labels;
---
ALTER TYPE

UPDATE orders SET item.size = 3 WHERE id = 2;
---
UPDATE 1

SELECT item, (item).labels, (item).size, item = (item)::text::item AS same FROM orders ORDER BY id;
---
item | labels | size | same
(pen,"(2.02,GBP)","{z,b}",happy,"2024-05-01 12:00:00+00",,) | {z,b} | NULL | t
(again,"(2.00,CHF)",,sad,,,3) | NULL | 3 | t
(cap,"(7.00,)",,,,,) | NULL | NULL | t
(,,,happy,,,) | NULL | NULL | t
SELECT 4

SELECT * FROM names ORDER BY id;
---
id | name | amount | currency
1 | pen | 2.02 | GBP
2 | again | 2.00 | CHF
3 | cap | 7.00 | NULL
11 | NULL | NULL | NULL
SELECT 4

SELECT (o).note, (o).item FROM whole WHERE (o).id = 2;
---
note | item
NULL | (again,"(2.00,CHF)",,sad,,,3)
SELECT 1

ALTER TYPE item ADD ATTRIBUTE self item[];
---
42P16 composite type item cannot be made a member of itself

ALTER TYPE item ADD ATTRIBUTE size int;
---
42701 column "size" of relation "item" already exists

ALTER TYPE item ALTER ATTRIBUTE size TYPE bigint;
---
0A000 cannot alter type "item" because column "orders.item" uses it
hint: Create a new type, and convert the column with ALTER COLUMN ... USING.

ALTER TYPE item DROP ATTRIBUTE size;
---
ALTER TYPE

ALTER TYPE item RENAME ATTRIBUTE name TO title;
---
ALTER TYPE

ALTER TYPE orders ADD ATTRIBUTE x int;
---
42809 "orders" is not a composite type
hint: Use ALTER TABLE instead.

ALTER TYPE nothing ADD ATTRIBUTE a int, ADD ATTRIBUTE b int, DROP ATTRIBUTE IF EXISTS c;
---
notice: 00000 column "c" of relation "nothing" does not exist, skipping
ALTER TYPE

ALTER TYPE nothing DROP ATTRIBUTE a, ALTER ATTRIBUTE b TYPE text;
---
ALTER TYPE

SELECT (ROW('x')::nothing).*;
---
b
x
SELECT 1

ALTER TYPE mood RENAME VALUE 'sad' TO 'blue';
---
ALTER TYPE

ALTER TYPE mood ADD VALUE 'calm';
---
ALTER TYPE

UPDATE orders SET item.mood = 'calm' WHERE id = 1;
---
UPDATE 1

SELECT (item).mood FROM orders ORDER BY id;
---
mood
calm
blue
NULL
happy
SELECT 4

# The row type of a table can be stored too.
CREATE TABLE person (first text, last text);
---
CREATE TABLE

CREATE TABLE people (who person);
---
CREATE TABLE

INSERT INTO people VALUES (('Ann', 'Lee'));
---
INSERT 0 1

ALTER TABLE person ADD COLUMN suffix text DEFAULT '';
---
0A000 cannot alter table "person" because column "people.who" uses its row type
hint: Create a new type, and convert the column with ALTER COLUMN ... USING.

ALTER TABLE person ADD COLUMN suffix text DEFAULT NULL;
---
ALTER TABLE

ALTER TABLE person RENAME COLUMN last TO family;
---
ALTER TABLE

ALTER TABLE person ALTER COLUMN first TYPE varchar(9);
---
0A000 cannot alter table "person" because column "people.who" uses its row type
hint: Create a new type, and convert the column with ALTER COLUMN ... USING.

ALTER TABLE person ADD COLUMN boss person;
---
42P16 composite type person cannot be made a member of itself

ALTER TABLE person RENAME TO human;
---
ALTER TABLE

SELECT who, (who).family, pg_typeof(who) FROM people;
---
who | family | pg_typeof
(Ann,Lee,) | Lee | human
SELECT 1

DROP TABLE human;
---
2BP01 cannot drop table human because other objects depend on it
detail: column who of table people depends on table human
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP TYPE money_of;
---
2BP01 cannot drop type money_of because other objects depend on it
detail: column price of composite type item depends on type money_of
column prices of table orders depends on type money_of
view whole depends on column prices of table orders
hint: Use DROP ... CASCADE to drop the dependent objects too.

ALTER TYPE money_of RENAME TO cash;
---
ALTER TYPE

INSERT INTO orders (id) VALUES (20) RETURNING prices, pg_typeof(prices);
---
prices | pg_typeof
{"(0.00,EUR)"} | cash[]
INSERT 0 1

DROP TABLE human CASCADE;
---
notice: 00000 drop cascades to column who of table people
DROP TABLE

SELECT * FROM people;
---
(a row without columns)
SELECT 1

DROP TYPE cash CASCADE;
---
2BP01 cannot alter type "item" because "names" depends on it
detail: column "price" not found in data type item
hint: Drop the view, default, constraint or index first, and create it again afterwards.

DROP TYPE item CASCADE;
---
notice: 00000 drop cascades to 3 other objects
DETAIL:  drop cascades to column item of table orders
drop cascades to view names
drop cascades to view whole
DROP TYPE

SELECT * FROM orders ORDER BY id;
---
id | prices | note
1 | {"(9.00,USD)",NULL} | NULL
2 | NULL | NULL
3 | {"(,JPY)"} | NULL
11 | {"(0.00,EUR)"} | NULL
20 | {"(0.00,EUR)"} | NULL
SELECT 5
