CREATE TABLE t (id INT);
CREATE TABLE IF NOT EXISTS t (id INT REFERENCES missing, id no_such_type);
---
CREATE TABLE
notice: 42P07 relation "t" already exists, skipping
CREATE TABLE

CREATE TABLE IF NOT EXISTS u (id INT, id INT);
---
42701 column "id" specified more than once
