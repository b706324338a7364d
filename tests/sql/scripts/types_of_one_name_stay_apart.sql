# A literal in a stored expression has the type of its column, although the search_path finds another type of that name.
CREATE SCHEMA app;
CREATE TYPE app.state AS ENUM ('new', 'open');
CREATE TYPE state AS ENUM ('open', 'closed');
CREATE TABLE t (id INT PRIMARY KEY, s app.state DEFAULT 'new', many app.state[] DEFAULT '{new}' CHECK (many <> '{open}'));
CREATE INDEX ON t (id) WHERE s = 'new';
CREATE VIEW early AS SELECT id, s, many FROM t WHERE s < 'open';
DROP TYPE state;
INSERT INTO t (id) VALUES (1);
SELECT * FROM early;
---
CREATE SCHEMA
CREATE TYPE
CREATE TYPE
CREATE TABLE
CREATE INDEX
CREATE VIEW
DROP TYPE
INSERT 0 1
id | s | many
1 | new | {new}
SELECT 1

# As in PostgreSQL, a default that does not fit a new type is reported before a constraint.
CREATE TABLE u (s TEXT DEFAULT 'new' CHECK (s <> ''));
ALTER TABLE u ALTER s TYPE app.state USING s::app.state;
---
42804 default for column "s" cannot be cast automatically to type state
