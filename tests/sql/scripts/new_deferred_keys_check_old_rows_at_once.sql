CREATE TABLE parent (id INT PRIMARY KEY);
CREATE TABLE child (id INT PRIMARY KEY, n FLOAT8);
INSERT INTO child VALUES (1, 1);
BEGIN;
---
CREATE TABLE
CREATE TABLE
INSERT 0 1
BEGIN

# This holds also if the statement rewrites the table.
ALTER TABLE child ADD FOREIGN KEY (id) REFERENCES parent DEFERRABLE INITIALLY DEFERRED, ALTER n TYPE TEXT;
---
23503 insert or update on table "child" violates foreign key constraint "child_id_fkey"
detail: Key (id)=(1) is not present in table "parent".
