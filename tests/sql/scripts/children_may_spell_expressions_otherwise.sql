# Versions store some expressions in different texts, so a child's expression is compared with its parent's as a tree.
# Version 0.5 stored NOT (s SIMILAR TO 'a') in the text that s NOT SIMILAR TO 'a' has today.

CREATE TABLE p (k int, s text CONSTRAINT c CHECK (s NOT SIMILAR TO 'a'), g bool GENERATED ALWAYS AS (s NOT SIMILAR TO 'b') STORED) PARTITION BY LIST (k);
---
CREATE TABLE

CREATE INDEX ON p ((s NOT SIMILAR TO 'c')) WHERE s NOT SIMILAR TO 'd';
---
CREATE INDEX

CREATE TABLE p1 (k int, s text CONSTRAINT c CHECK (NOT (s SIMILAR TO 'a')), g bool GENERATED ALWAYS AS (NOT (s SIMILAR TO 'b')) STORED);
---
CREATE TABLE

CREATE INDEX own ON p1 ((NOT (s SIMILAR TO 'c'))) WHERE NOT (s SIMILAR TO 'd');
---
CREATE INDEX

# PostgreSQL differs: it takes these for different expressions.
ALTER TABLE p ATTACH PARTITION p1 FOR VALUES IN (1);
---
ALTER TABLE

ALTER TABLE p RENAME s TO t;
---
ALTER TABLE

SELECT indexname FROM pg_indexes WHERE tablename = 'p1';
---
indexname
own
SELECT 1
