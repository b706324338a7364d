# Equality and overlap.  Open bounds, empty ranges and NULL conflict with nothing.
CREATE EXTENSION btree_gist; CREATE TABLE b (id int PRIMARY KEY, room int, during tsrange, is_off bool DEFAULT false, EXCLUDE USING gist (room WITH =, during WITH &&) WHERE (NOT is_off));
---
CREATE EXTENSION
CREATE TABLE

INSERT INTO b VALUES (1, 1, '[2030-01-01 10:00,2030-01-01 11:00)'), (2, 1, '[2030-01-01 11:00,2030-01-01 12:00]'), (3, 2, '(,)'), (4, NULL, '(,)'), (5, NULL, '(,)'), (6, 1, 'empty'), (7, 1, NULL), (8, 1, '(2030-01-01 12:00,infinity]');
---
INSERT 0 8

INSERT INTO b VALUES (9, 1, '[2030-01-01 10:30,2030-01-01 10:30]');
---
23P01 conflicting key value violates exclusion constraint "b_room_during_excl"
detail: Key (room, during)=(1, ["2030-01-01 10:30:00","2030-01-01 10:30:00"]) conflicts with existing key (room, during)=(1, ["2030-01-01 10:00:00","2030-01-01 11:00:00")).

INSERT INTO b VALUES (9, 2, '[-infinity,-infinity]');
---
23P01 conflicting key value violates exclusion constraint "b_room_during_excl"
detail: Key (room, during)=(2, [-infinity,-infinity]) conflicts with existing key (room, during)=(2, (,)).

INSERT INTO b VALUES (9, 3, '[2030-01-01,2030-02-01)'), (10, 3, '[2030-01-31,2030-02-02)');
---
23P01 conflicting key value violates exclusion constraint "b_room_during_excl"
detail: Key (room, during)=(3, ["2030-01-31 00:00:00","2030-02-02 00:00:00")) conflicts with existing key (room, during)=(3, ["2030-01-01 00:00:00","2030-02-01 00:00:00")).

# A row outside the predicate may overlap, until it enters it.  A row does not conflict with its own old values.
INSERT INTO b VALUES (9, 1, '(,)', true); UPDATE b SET during = '[2030-01-01 09:00,2030-01-01 11:00)', id = 11 WHERE id = 1;
---
INSERT 0 1
UPDATE 1

UPDATE b SET is_off = false, during = '(,2030-01-01 09:00]' WHERE id = 9;
---
23P01 conflicting key value violates exclusion constraint "b_room_during_excl"
detail: Key (room, during)=(1, (,"2030-01-01 09:00:00"]) conflicts with existing key (room, during)=(1, ["2030-01-01 09:00:00","2030-01-01 11:00:00")).

DELETE FROM b WHERE id = 11; UPDATE b SET is_off = false, during = '(,2030-01-01 09:00]' WHERE id = 9;
---
DELETE 1
UPDATE 1

SELECT id FROM b WHERE room = 1 AND during && '[2030-01-01 08:00,2030-01-01 11:30)' AND NOT is_off ORDER BY id;
---
id
2
9
SELECT 2

# ON CONFLICT skips rows that conflict with stored or earlier ones.  A row that its key turns away claims no time.
INSERT INTO b VALUES (20, 2, '[2030-01-01,2030-01-02)'), (2, 5, '(,)'), (21, 5, '[2030-01-01,2030-01-03)'), (22, 5, '[2030-01-02,2030-01-05)'), (22, 5, '[2030-01-04,2030-01-06)') ON CONFLICT DO NOTHING RETURNING id, during;
---
id | during
21 | ["2030-01-01 00:00:00","2030-01-03 00:00:00")
22 | ["2030-01-04 00:00:00","2030-01-06 00:00:00")
INSERT 0 2

INSERT INTO b VALUES (23, 2, '(,)'), (24, 6, '(,)') ON CONFLICT ON CONSTRAINT b_room_during_excl DO NOTHING RETURNING id;
---
id
24
INSERT 0 1

INSERT INTO b VALUES (25, 2, '(,)') ON CONFLICT (id) DO NOTHING;
---
23P01 conflicting key value violates exclusion constraint "b_room_during_excl"
detail: Key (room, during)=(2, (,)) conflicts with existing key (room, during)=(2, (,)).

INSERT INTO b VALUES (24, 2, '(,)') ON CONFLICT (id) DO UPDATE SET room = excluded.room;
---
23P01 conflicting key value violates exclusion constraint "b_room_during_excl"
detail: Key (room, during)=(2, (,)) conflicts with existing key (room, during)=(2, (,)).

INSERT INTO b VALUES (25, 2, '(,)') ON CONFLICT ON CONSTRAINT b_room_during_excl DO UPDATE SET room = 7;
---
42809 ON CONFLICT DO UPDATE not supported with exclusion constraints

INSERT INTO b VALUES (25, 2, '(,)') ON CONFLICT (room, during) WHERE NOT is_off DO NOTHING;
---
42P10 there is no unique or exclusion constraint matching the ON CONFLICT specification

# The other operators.
CREATE TABLE zoo (cage int, animal text, EXCLUDE USING gist (cage WITH =, animal WITH <>)); INSERT INTO zoo VALUES (1, 'zebra'), (1, 'zebra'), (2, 'lion');
---
CREATE TABLE
INSERT 0 3

INSERT INTO zoo VALUES (1, 'lion');
---
23P01 conflicting key value violates exclusion constraint "zoo_cage_animal_excl"
detail: Key (cage, animal)=(1, lion) conflicts with existing key (cage, animal)=(1, zebra).

CREATE TABLE nets (net cidr, EXCLUDE USING gist (net inet_ops WITH &&)); INSERT INTO nets VALUES ('10.0.0.0/8'), ('11.0.0.0/8'), ('::/8'), ('2001:db8::1'), ('2001:db8::2');
---
CREATE TABLE
INSERT 0 5

INSERT INTO nets VALUES ('10.200.3.0/24');
---
23P01 conflicting key value violates exclusion constraint "nets_net_excl"
detail: Key (net)=(10.200.3.0/24) conflicts with existing key (net)=(10.0.0.0/8).

INSERT INTO nets VALUES ('2001:db8::2/127');
---
23P01 conflicting key value violates exclusion constraint "nets_net_excl"
detail: Key (net)=(2001:db8::2/127) conflicts with existing key (net)=(2001:db8::2/128).

CREATE TABLE gaps (n numrange, EXCLUDE USING spgist (n WITH -|-)); INSERT INTO gaps VALUES ('[0.1,0.2)'), ('[0.1,0.15]'), ('(0.2,NaN]');
---
CREATE TABLE
INSERT 0 3

INSERT INTO gaps VALUES ('[0.20,0.2]');
---
23P01 conflicting key value violates exclusion constraint "gaps_n_excl"
detail: Key (n)=([0.20,0.2]) conflicts with existing key (n)=([0.1,0.2)).

CREATE TABLE shifts (days datemultirange, hours int4range, EXCLUDE USING gist (days WITH &&, hours WITH &&)); INSERT INTO shifts VALUES ('{[2030-01-01,2030-01-02], [2030-01-08,2030-01-09]}', '[8,16)'), ('{[2030-01-03,2030-01-07]}', '[8,16)'), ('{(,)}', '[16,24)');
---
CREATE TABLE
INSERT 0 3

INSERT INTO shifts VALUES ('{[2030-01-09,)}', '[0,9)');
---
23P01 conflicting key value violates exclusion constraint "shifts_days_hours_excl"
detail: Key (days, hours)=({[2030-01-09,)}, [0,9)) conflicts with existing key (days, hours)=({[2030-01-01,2030-01-03),[2030-01-08,2030-01-10)}, [8,16)).

CREATE TABLE words (w text, EXCLUDE USING hash (lower(w) WITH =)); INSERT INTO words VALUES (repeat('long', 10000)), ('Ab');
---
CREATE TABLE
INSERT 0 2

INSERT INTO words VALUES ('aB');
---
23P01 conflicting key value violates exclusion constraint "words_lower_excl"
detail: Key (lower(w))=(ab) conflicts with existing key (lower(w))=(ab).

# Deferred: only the rows at COMMIT count.
CREATE TABLE d (id int PRIMARY KEY, r int4range, CONSTRAINT apart EXCLUDE USING gist (r WITH &&) DEFERRABLE INITIALLY DEFERRED); INSERT INTO d VALUES (1, '[1,5)');
---
CREATE TABLE
INSERT 0 1

BEGIN; INSERT INTO d VALUES (2, '[3,8)'); UPDATE d SET r = '[1,3)' WHERE id = 1; COMMIT;
---
BEGIN
INSERT 0 1
UPDATE 1
COMMIT

BEGIN; INSERT INTO d VALUES (3, '[7,9)'); SAVEPOINT s; DELETE FROM d WHERE id = 2; SET CONSTRAINTS apart IMMEDIATE; ROLLBACK TO s;
---
BEGIN
INSERT 0 1
SAVEPOINT
DELETE 1
SET CONSTRAINTS
ROLLBACK

COMMIT;
---
23P01 conflicting key value violates exclusion constraint "apart"
detail: Key (r)=([7,9)) conflicts with existing key (r)=([3,8)).

INSERT INTO d VALUES (3, '[7,9)');
---
23P01 conflicting key value violates exclusion constraint "apart"
detail: Key (r)=([7,9)) conflicts with existing key (r)=([3,8)).

BEGIN; SET CONSTRAINTS ALL IMMEDIATE; INSERT INTO d VALUES (3, '[7,9)');
---
23P01 conflicting key value violates exclusion constraint "apart"
detail: Key (r)=([7,9)) conflicts with existing key (r)=([3,8)).

ROLLBACK;
---
ROLLBACK

INSERT INTO d VALUES (3, '[7,9)') ON CONFLICT DO NOTHING;
---
55000 ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters

BEGIN; INSERT INTO d VALUES (3, '[8,9)'); ALTER TABLE d ADD note text; INSERT INTO d VALUES (4, '[8,10)');
---
BEGIN
INSERT 0 1
ALTER TABLE
INSERT 0 1

COMMIT;
---
23P01 conflicting key value violates exclusion constraint "apart"
detail: Key (r)=([8,10)) conflicts with existing key (r)=([8,9)).

# Many rows are checked by the lists of their groups.
INSERT INTO d SELECT n, int4range(n * 2, n * 2 + 2) FROM generate_series(10, 300) n;
---
INSERT 0 291

INSERT INTO d SELECT n, int4range(n * 2, n * 2 + 2) FROM generate_series(301, 600) n UNION ALL SELECT 601, '[1201,1300)';
---
23P01 conflicting key value violates exclusion constraint "apart"
detail: Key (r)=([1201,1300)) conflicts with existing key (r)=([1200,1202)).

INSERT INTO zoo SELECT n % 3 + 2, 'lion' FROM generate_series(1, 300) n;
---
INSERT 0 300

# An error shows no value that the user may not read.
CREATE ROLE ann LOGIN; GRANT INSERT ON zoo TO ann;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
GRANT

-- session ann
INSERT INTO zoo VALUES (1, 'lion');
---
23P01 conflicting key value violates exclusion constraint "zoo_cage_animal_excl"
detail: Key conflicts with existing key.
