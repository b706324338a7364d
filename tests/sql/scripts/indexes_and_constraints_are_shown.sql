CREATE TABLE t (id INT PRIMARY KEY, "Name" TEXT, amount DECIMAL(10,2), CONSTRAINT positive CHECK (amount > 0));
---
CREATE TABLE

CREATE UNIQUE INDEX "by Name" ON t (lower("Name") DESC, amount) INCLUDE (id) WHERE amount < 10;
---
CREATE INDEX

CREATE INDEX ON t (amount DESC, id);
---
CREATE INDEX

SHOW INDEXES FROM t;
---
table_name | index_name | is_unique | is_primary_key | state | definition
t | t_pkey | t | t | public | CREATE UNIQUE INDEX t_pkey ON t (id)
t | by Name | t | f | public | CREATE UNIQUE INDEX "by Name" ON t ((lower("Name")) DESC, amount) INCLUDE (id) WHERE amount < 10
t | t_amount_id_idx | f | f | public | CREATE INDEX t_amount_id_idx ON t (amount DESC, id)
SHOW

SHOW CONSTRAINTS FROM t;
---
table_name | constraint_name | constraint_type | definition | is_valid
t | t_pkey | PRIMARY KEY | PRIMARY KEY (id) | t
t | positive | CHECK | CHECK (amount > 0) | t
SHOW

SHOW CREATE TABLE t;
---
table_name | create_statement
t | CREATE TABLE t (
    id integer NOT NULL,
    "Name" text,
    amount numeric(10,2),
    CONSTRAINT t_pkey PRIMARY KEY (id),
    CONSTRAINT positive CHECK (amount > 0)
);
CREATE UNIQUE INDEX "by Name" ON t ((lower("Name")) DESC, amount) INCLUDE (id) WHERE amount < 10;
CREATE INDEX t_amount_id_idx ON t (amount DESC, id)
SHOW

# A table without a primary key has no index that users know of.

CREATE TABLE u (a INT);
---
CREATE TABLE

SHOW INDEX FROM u;
---
table_name | index_name | is_unique | is_primary_key | state | definition
SHOW

SHOW CONSTRAINTS FROM u;
---
table_name | constraint_name | constraint_type | definition | is_valid
SHOW

# Without a table, all of the database are shown.

CREATE INDEX ON u (a);
---
CREATE INDEX

SHOW INDEXES;
---
table_name | index_name | is_unique | is_primary_key | state | definition
t | t_pkey | t | t | public | CREATE UNIQUE INDEX t_pkey ON t (id)
t | by Name | t | f | public | CREATE UNIQUE INDEX "by Name" ON t ((lower("Name")) DESC, amount) INCLUDE (id) WHERE amount < 10
t | t_amount_id_idx | f | f | public | CREATE INDEX t_amount_id_idx ON t (amount DESC, id)
u | u_a_idx | f | f | public | CREATE INDEX u_a_idx ON u (a)
SHOW

SHOW CONSTRAINTS;
---
table_name | constraint_name | constraint_type | definition | is_valid
t | t_pkey | PRIMARY KEY | PRIMARY KEY (id) | t
t | positive | CHECK | CHECK (amount > 0) | t
SHOW

SHOW INDEXES FROM missing;
---
42P01 relation "missing" does not exist
