# A bloom index is checked and kept.  It stores nothing.
CREATE EXTENSION bloom; CREATE TABLE t (a int, b varchar(9), c date); INSERT INTO t VALUES (1, 'x'), (2, 'y');
---
CREATE EXTENSION
CREATE TABLE
INSERT 0 2

CREATE INDEX i ON t USING bloom (a, b) WITH (length = 512, col1 = 3); CREATE INDEX e ON t USING bloom (lower(b) text_ops) WHERE a > 0;
---
CREATE INDEX
CREATE INDEX

INSERT INTO t VALUES (3, 'x'); UPDATE t SET a = a + 1; DELETE FROM t WHERE a = 3; SELECT a FROM t WHERE b = 'x' ORDER BY a;
---
INSERT 0 1
UPDATE 3
DELETE 1
a
2
4
SELECT 2

ALTER INDEX i SET (col2 = 4); ALTER TABLE t ALTER b TYPE text;
---
ALTER INDEX
ALTER TABLE

REINDEX TABLE t;
---
REINDEX

SELECT pg_get_indexdef(c.oid), amname, reloptions FROM pg_class c JOIN pg_am m ON m.oid = relam WHERE relname IN ('e', 'i') ORDER BY 1;
---
pg_get_indexdef | amname | reloptions
CREATE INDEX e ON public.t USING bloom (lower(b)) WHERE (a > 0) | bloom | NULL
CREATE INDEX i ON public.t USING bloom (a, b) WITH (length='512', col1='3', col2='4') | bloom | {length=512,col1=3,col2=4}
SELECT 2

CREATE INDEX ON t USING bloom (c);
---
42704 data type date has no default operator class for access method "bloom"
hint: You must specify an operator class for the index or define a default operator class for the data type.

CREATE UNIQUE INDEX ON t USING bloom (a);
---
0A000 access method "bloom" does not support unique indexes

CREATE INDEX ON t USING bloom (a) WITH (length = 0);
---
22023 value 0 out of bounds for option "length"
detail: Valid values are between "1" and "4096".

CREATE INDEX ON t USING bloom (a) WITH (col33 = 1);
---
22023 unrecognized parameter "col33"

ALTER TABLE t ALTER a TYPE bigint;
---
42704 data type bigint has no default operator class for access method "bloom"
hint: You must specify an operator class for the index or define a default operator class for the data type.

DROP EXTENSION bloom;
---
2BP01 cannot drop extension bloom because other objects depend on it
detail: index i depends on extension bloom
index e depends on extension bloom
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP EXTENSION bloom CASCADE;
---
notice: 00000 drop cascades to 2 other objects
DETAIL:  drop cascades to index i
drop cascades to index e
DROP EXTENSION
