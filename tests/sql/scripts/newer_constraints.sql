# NOT ENFORCED, and other additions of PostgreSQL 16 to 18 to the definitions of tables.

# PostgreSQL differs: it has one version.
SET postgres_version = 18;
---
SET

CREATE VIEW listed AS SELECT conrelid::regclass::text AS t, conname, pg_get_constraintdef(oid) AS def, conenforced, convalidated FROM pg_constraint WHERE connamespace = 'public'::regnamespace AND contype <> 'n';
---
CREATE VIEW

CREATE TABLE p (id int PRIMARY KEY);
---
CREATE TABLE

CREATE TABLE t (a int CHECK (a > 0) NOT ENFORCED, b int REFERENCES p ON DELETE RESTRICT NOT ENFORCED);
---
CREATE TABLE

INSERT INTO p VALUES (1), (2);
---
INSERT 0 2

INSERT INTO t VALUES (-1, 1), (-1, 2), (-1, 3);
---
INSERT 0 3

DELETE FROM p WHERE id = 2;
---
DELETE 1

ALTER TABLE t ADD CONSTRAINT large CHECK (a > 9) NOT ENFORCED;
---
ALTER TABLE

ALTER TABLE t ADD CHECK (a > 9) ENFORCED;
---
23514 check constraint "t_a_check1" of relation "t" is violated by some row

ALTER TABLE t ADD UNIQUE (a) NOT ENFORCED;
---
0A000 UNIQUE constraints cannot be marked NOT ENFORCED

ALTER TABLE t ADD CHECK (a > 9) ENFORCED NOT ENFORCED;
---
42601 conflicting constraint properties

ALTER TABLE t VALIDATE CONSTRAINT large;
---
55000 cannot validate NOT ENFORCED constraint

ALTER TABLE t ALTER CONSTRAINT large ENFORCED;
---
42809 constraint "large" of relation "t" is not a foreign key constraint

ALTER TABLE t ALTER CONSTRAINT t_b_fkey ENFORCED;
---
23503 insert or update on table "t" violates foreign key constraint "t_b_fkey"
detail: Key (b)=(2) is not present in table "p".

CREATE TABLE child () INHERITS (t);
---
CREATE TABLE

INSERT INTO child VALUES (-2, 1);
---
INSERT 0 1

SELECT * FROM t WHERE a = -2;
---
a | b
-2 | 1
SELECT 1

SELECT * FROM listed ORDER BY 1, 2;
---
t | conname | def | conenforced | convalidated
child | large | CHECK ((a > 9)) NOT ENFORCED | f | f
child | t_a_check | CHECK ((a > 0)) NOT ENFORCED | f | f
p | p_pkey | PRIMARY KEY (id) | t | t
t | large | CHECK ((a > 9)) NOT ENFORCED | f | f
t | t_a_check | CHECK ((a > 0)) NOT ENFORCED | f | f
t | t_b_fkey | FOREIGN KEY (b) REFERENCES p(id) ON DELETE RESTRICT NOT ENFORCED | f | f
SELECT 6

SELECT constraint_name, enforced FROM information_schema.table_constraints WHERE table_name = 't' ORDER BY 1;
---
constraint_name | enforced
large | NO
t_a_check | NO
t_b_fkey | NO
SELECT 3

DELETE FROM t WHERE b > 1;
---
DELETE 2

ALTER TABLE t ALTER CONSTRAINT t_b_fkey ENFORCED;
---
ALTER TABLE

INSERT INTO t VALUES (1, 2);
---
23503 insert or update on table "t" violates foreign key constraint "t_b_fkey"
detail: Key (b)=(2) is not present in table "p".

DELETE FROM p;
---
23001 update or delete on table "p" violates RESTRICT setting of foreign key constraint "t_b_fkey" on table "t"
detail: Key (id)=(1) is referenced from table "t".

ALTER TABLE t ALTER CONSTRAINT t_b_fkey NOT ENFORCED;
---
ALTER TABLE

DELETE FROM p;
---
DELETE 1

DROP TABLE t, child;
---
DROP TABLE

CREATE TABLE whole (a int REFERENCES p NOT ENFORCED, k int4range, r int4range, EXCLUDE USING gist (k WITH =, r WITH &&)) PARTITION BY LIST (k);
---
CREATE TABLE

CREATE TABLE part PARTITION OF whole DEFAULT;
---
CREATE TABLE

ALTER TABLE whole ADD EXCLUDE USING gist (k WITH &&);
---
0A000 unique constraint on partitioned table must include all partitioning columns
detail: EXCLUDE constraint on table "whole" lacks column "k" which is part of the partition key.

INSERT INTO whole VALUES (1, '[1,2)', '[1,5)'), (1, '[2,3)', '[1,5)');
---
INSERT 0 2

INSERT INTO whole VALUES (1, '[1,2)', '[4,6)');
---
23P01 conflicting key value violates exclusion constraint "part_k_r_excl"
detail: Key (k, r)=([1,2), [4,6)) conflicts with existing key (k, r)=([1,2), [1,5)).

INSERT INTO whole VALUES (1, '[1,2)', '[4,6)') ON CONFLICT DO NOTHING;
---
INSERT 0 0

UPDATE whole SET k = '[1,2)' WHERE k = '[2,3)';
---
23P01 conflicting key value violates exclusion constraint "part_k_r_excl"
detail: Key (k, r)=([1,2), [1,5)) conflicts with existing key (k, r)=([1,2), [1,5)).

CREATE TABLE other (LIKE whole);
---
CREATE TABLE

INSERT INTO other VALUES (1, '[7,8)', '[1,5)'), (1, '[7,8)', '[2,5)');
---
INSERT 0 2

ALTER TABLE whole ATTACH PARTITION other FOR VALUES IN ('[7,8)');
---
23P01 could not create exclusion constraint "other_k_r_excl"
detail: Key (k, r)=([7,8), [1,5)) conflicts with key (k, r)=([7,8), [2,5)).

ALTER TABLE whole ALTER CONSTRAINT whole_a_fkey ENFORCED;
---
23503 insert or update on table "part" violates foreign key constraint "whole_a_fkey"
detail: Key (a)=(1) is not present in table "p".

INSERT INTO p VALUES (1);
---
INSERT 0 1

ALTER TABLE whole ALTER CONSTRAINT whole_a_fkey ENFORCED;
---
ALTER TABLE

ALTER TABLE part ALTER CONSTRAINT whole_a_fkey NOT ENFORCED;
---
55000 cannot alter inherited constraint "whole_a_fkey" on relation "part"

DELETE FROM p;
---
23503 update or delete on table "p" violates foreign key constraint "whole_a_fkey" on table "part"
detail: Key (id)=(1) is still referenced from table "part".

SELECT * FROM listed ORDER BY 1, 2;
---
t | conname | def | conenforced | convalidated
p | p_pkey | PRIMARY KEY (id) | t | t
part | part_k_r_excl | EXCLUDE USING gist (k WITH =, r WITH &&) | t | t
part | whole_a_fkey | FOREIGN KEY (a) REFERENCES p(id) | t | t
whole | whole_a_fkey | FOREIGN KEY (a) REFERENCES p(id) | t | t
whole | whole_k_r_excl | EXCLUDE USING gist (k WITH =, r WITH &&) | t | t
SELECT 5

CREATE TABLE s (a text STORAGE EXTERNAL, b text STORAGE MAIN COMPRESSION pglz);
---
CREATE TABLE

ALTER TABLE s ADD c int STORAGE MAIN;
---
0A000 column data type integer can only have storage PLAIN

ALTER TABLE s ALTER a SET STATISTICS 5, ALTER a SET STATISTICS DEFAULT, ALTER b SET STORAGE DEFAULT, SET ACCESS METHOD DEFAULT;
---
ALTER TABLE

SELECT attname, attstorage, attstattarget FROM pg_attribute WHERE attrelid = 's'::regclass AND attnum > 0 ORDER BY 1;
---
attname | attstorage | attstattarget
a | e | NULL
b | x | NULL
SELECT 2

DROP TABLE whole, p;
---
DROP TABLE

CREATE TABLE numbered (id int GENERATED ALWAYS AS IDENTITY, k int) PARTITION BY LIST (k);
---
CREATE TABLE

CREATE TABLE leaf PARTITION OF numbered DEFAULT;
---
CREATE TABLE

INSERT INTO numbered (k) VALUES (1) RETURNING id;
---
id
1
INSERT 0 1

INSERT INTO leaf (k) VALUES (2) RETURNING id;
---
id
2
INSERT 0 1

INSERT INTO leaf VALUES (9, 9);
---
428C9 cannot insert a non-DEFAULT value into column "id"
detail: Column "id" is an identity column defined as GENERATED ALWAYS.

UPDATE numbered SET k = k + 1, id = DEFAULT WHERE k = 2 RETURNING id;
---
id
3
UPDATE 1

SELECT attidentity FROM pg_attribute WHERE attrelid = 'leaf'::regclass AND attnum = 1;
---
attidentity
a
SELECT 1

ALTER TABLE numbered DETACH PARTITION leaf;
---
ALTER TABLE

INSERT INTO leaf (k) VALUES (3);
---
23502 null value in column "id" of relation "leaf" violates not-null constraint
detail: Failing row contains (null, 3).

# A new identity column numbers the rows of all partitions from one sequence.
CREATE TABLE visits (k int) PARTITION BY RANGE (k);
---
CREATE TABLE

CREATE TABLE early PARTITION OF visits FOR VALUES FROM (0) TO (10);
---
CREATE TABLE

CREATE TABLE late PARTITION OF visits FOR VALUES FROM (10) TO (99) PARTITION BY LIST (k);
---
CREATE TABLE

CREATE TABLE latest PARTITION OF late DEFAULT;
---
CREATE TABLE

INSERT INTO visits VALUES (1), (2), (11), (12);
---
INSERT 0 4

ALTER TABLE visits ADD id bigint GENERATED ALWAYS AS IDENTITY, ADD CHECK (k < 12);
---
23514 check constraint "visits_k_check" of relation "latest" is violated by some row

ALTER TABLE visits ADD id bigint GENERATED ALWAYS AS IDENTITY;
---
ALTER TABLE

INSERT INTO latest (k) VALUES (13);
---
INSERT 0 1

SELECT count(DISTINCT id) FROM visits;
---
count
5
SELECT 1

SELECT attrelid::regclass::text AS t, attidentity, atthasdef, attnotnull FROM pg_attribute WHERE attname = 'id' AND attrelid IN (SELECT relid FROM pg_partition_tree('visits')) ORDER BY 1;
---
t | attidentity | atthasdef | attnotnull
early | a | f | t
late | a | f | t
latest | a | f | t
visits | a | f | t
SELECT 4

ALTER TABLE visits DETACH PARTITION early;
---
ALTER TABLE

INSERT INTO early (k) VALUES (3);
---
23502 null value in column "id" of relation "early" violates not-null constraint
detail: Failing row contains (3, null).

DROP TABLE visits;
---
DROP TABLE

SELECT count(id) FROM early;
---
count
2
SELECT 1

DROP TABLE early;
---
DROP TABLE

CREATE EXTENSION btree_gist;
---
CREATE EXTENSION

CREATE TABLE stay (room int, guest int, period int4range, PRIMARY KEY (room, period WITHOUT OVERLAPS));
---
CREATE TABLE

INSERT INTO stay VALUES (1, 1, '[1,3)'), (1, 1, '[3,5)'), (2, 1, '[1,3)');
---
INSERT 0 3

INSERT INTO stay VALUES (1, 2, '[2,4)');
---
23P01 conflicting key value violates exclusion constraint "stay_pkey"
detail: Key (room, period)=(1, [2,4)) conflicts with existing key (room, period)=(1, [1,3)).

INSERT INTO stay VALUES (1, 2, '[2,4)') ON CONFLICT ON CONSTRAINT stay_pkey DO NOTHING;
---
INSERT 0 0

INSERT INTO stay VALUES (1, 2, 'empty');
---
23514 empty WITHOUT OVERLAPS value found in column "period" in relation "stay"
detail: Failing row contains (1, 2, empty).

INSERT INTO stay VALUES (1, 2, NULL);
---
23502 null value in column "period" of relation "stay" violates not-null constraint
detail: Failing row contains (1, 2, null).

ALTER TABLE stay ADD UNIQUE (guest, period WITHOUT OVERLAPS);
---
23P01 could not create exclusion constraint "stay_guest_period_key"
detail: Key (guest, period)=(1, [1,3)) conflicts with key (guest, period)=(1, [1,3)).

ALTER TABLE stay ADD UNIQUE (guest, room WITHOUT OVERLAPS);
---
42804 column "room" in WITHOUT OVERLAPS is not a range or multirange type

ALTER TABLE stay ADD UNIQUE (period WITHOUT OVERLAPS);
---
42601 constraint using WITHOUT OVERLAPS needs at least two columns

ALTER TABLE stay ADD PRIMARY KEY (guest);
---
42P16 multiple primary keys for table "stay" are not allowed

ALTER TABLE stay ADD paid int4multirange DEFAULT '{}';
---
ALTER TABLE

ALTER TABLE stay ADD UNIQUE (guest, paid WITHOUT OVERLAPS);
---
23514 check constraint "stay_guest_paid_key" of relation "stay" is violated by some row

UPDATE stay SET paid = NULL;
---
UPDATE 3

ALTER TABLE stay ADD UNIQUE (guest, paid WITHOUT OVERLAPS) DEFERRABLE;
---
ALTER TABLE

CREATE TABLE stays (LIKE stay INCLUDING ALL);
---
CREATE TABLE

CREATE TABLE rooms (room int, period int4range, PRIMARY KEY (room, period WITHOUT OVERLAPS)) PARTITION BY LIST (room);
---
CREATE TABLE

CREATE TABLE room PARTITION OF rooms DEFAULT;
---
CREATE TABLE

INSERT INTO rooms VALUES (1, '[1,3)'), (1, '[2,3)');
---
23P01 conflicting key value violates exclusion constraint "room_pkey"
detail: Key (room, period)=(1, [2,3)) conflicts with existing key (room, period)=(1, [1,3)).

INSERT INTO rooms VALUES (1, 'empty');
---
23514 empty WITHOUT OVERLAPS value found in column "period" in relation "room"
detail: Failing row contains (1, empty).

ALTER TABLE rooms ADD FOREIGN KEY (room, period) REFERENCES stay;
---
42830 there is no unique constraint matching given keys for referenced table "stay"

# PostgreSQL differs: it has such foreign keys.
ALTER TABLE stays ADD FOREIGN KEY (room, PERIOD period) REFERENCES stay;
---
0A000 a foreign key with PERIOD is not supported

SELECT conname, contype, pg_get_constraintdef(oid), pg_get_indexdef(conindid) FROM pg_constraint WHERE conperiod AND contype <> 'f' ORDER BY 1;
---
conname | contype | pg_get_constraintdef | pg_get_indexdef
room_pkey | p | PRIMARY KEY (room, period WITHOUT OVERLAPS) | CREATE UNIQUE INDEX room_pkey ON public.room USING gist (room, period)
rooms_pkey | p | PRIMARY KEY (room, period WITHOUT OVERLAPS) | CREATE UNIQUE INDEX rooms_pkey ON ONLY public.rooms USING gist (room, period)
stay_guest_paid_key | u | UNIQUE (guest, paid WITHOUT OVERLAPS) DEFERRABLE | CREATE UNIQUE INDEX stay_guest_paid_key ON public.stay USING gist (guest, paid)
stay_pkey | p | PRIMARY KEY (room, period WITHOUT OVERLAPS) | CREATE UNIQUE INDEX stay_pkey ON public.stay USING gist (room, period)
stays_guest_paid_excl | u | UNIQUE (guest, paid WITHOUT OVERLAPS) DEFERRABLE | CREATE UNIQUE INDEX stays_guest_paid_excl ON public.stays USING gist (guest, paid)
stays_pkey | p | PRIMARY KEY (room, period WITHOUT OVERLAPS) | CREATE UNIQUE INDEX stays_pkey ON public.stays USING gist (room, period)
SELECT 6
