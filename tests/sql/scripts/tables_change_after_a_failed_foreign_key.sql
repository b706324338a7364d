CREATE TABLE parent (id INT PRIMARY KEY, n INT UNIQUE);
CREATE TABLE child (id INT);
INSERT INTO child VALUES (1);
ALTER TABLE child ADD FOREIGN KEY (id) REFERENCES parent;
---
23503 insert or update on table "child" violates foreign key constraint "child_id_fkey"
detail: Key (id)=(1) is not present in table "parent".

# The parent has listed the child since then.
DROP TABLE child;
ALTER TABLE parent ENABLE ROW LEVEL SECURITY;
ALTER TABLE parent DROP n;
ALTER TABLE parent SET UNLOGGED;
INSERT INTO parent VALUES (1);
DELETE FROM parent;
SELECT conname FROM pg_constraint WHERE confrelid = 'parent'::regclass;
TRUNCATE parent;
DROP TABLE parent;
---
DROP TABLE
ALTER TABLE
ALTER TABLE
ALTER TABLE
INSERT 0 1
DELETE 1
conname
SELECT 0
TRUNCATE TABLE
DROP TABLE
