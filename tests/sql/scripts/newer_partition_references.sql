# Foreign keys between partitioned tables: their rows in the catalogue, and the triggers that their actions fire.

# PostgreSQL differs: it has one version.
SET postgres_version = 18;
---
SET

DO $$ BEGIN
  CREATE TABLE trips (id int PRIMARY KEY, note text) PARTITION BY RANGE (id);
  CREATE TABLE trips_old (note text, id int NOT NULL);
  ALTER TABLE trips ATTACH PARTITION trips_old FOR VALUES FROM (0) TO (10);
  CREATE TABLE trips_new PARTITION OF trips DEFAULT PARTITION BY RANGE (id);
  CREATE TABLE trips_newest PARTITION OF trips_new DEFAULT;
  CREATE TABLE stops (zone int, trip int CONSTRAINT of_trip REFERENCES trips ON UPDATE CASCADE ON DELETE CASCADE) PARTITION BY LIST (zone);
  CREATE TABLE stops_1 PARTITION OF stops FOR VALUES IN (1);
  CREATE TABLE stops_2 (trip int, zone int);
  ALTER TABLE stops ATTACH PARTITION stops_2 FOR VALUES IN (2);
END $$;
---
DO

SELECT c.conname, c.conrelid::regclass::text, c.conindid::regclass::text, c.confkey, c.coninhcount, p.conname AS parent, pg_get_constraintdef(c.oid)
FROM pg_constraint c LEFT JOIN pg_constraint p ON p.oid = c.conparentid WHERE c.contype = 'f' ORDER BY 1, 2;
---
conname | conrelid | conindid | confkey | coninhcount | parent | pg_get_constraintdef
of_trip | stops | trips_pkey | {1} | 0 | NULL | FOREIGN KEY (trip) REFERENCES trips(id) ON UPDATE CASCADE ON DELETE CASCADE
of_trip | stops_1 | trips_pkey | {1} | 1 | of_trip | FOREIGN KEY (trip) REFERENCES trips(id) ON UPDATE CASCADE ON DELETE CASCADE
of_trip | stops_2 | trips_pkey | {1} | 1 | of_trip | FOREIGN KEY (trip) REFERENCES trips(id) ON UPDATE CASCADE ON DELETE CASCADE
of_trip_1 | stops | trips_old_pkey | {2} | 1 | of_trip | FOREIGN KEY (trip) REFERENCES trips_old(id) ON UPDATE CASCADE ON DELETE CASCADE
of_trip_2 | stops | trips_new_pkey | {1} | 1 | of_trip | FOREIGN KEY (trip) REFERENCES trips_new(id) ON UPDATE CASCADE ON DELETE CASCADE
of_trip_3 | stops | trips_newest_pkey | {1} | 1 | of_trip_2 | FOREIGN KEY (trip) REFERENCES trips_newest(id) ON UPDATE CASCADE ON DELETE CASCADE
SELECT 6

CREATE TRIGGER unchanged BEFORE UPDATE ON stops FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
---
CREATE TRIGGER

SELECT * FROM (
  SELECT pg_describe_object(classid, objid, 0) COLLATE "C" AS part, deptype, pg_describe_object(refclassid, refobjid, 0) AS needs
  FROM pg_depend WHERE deptype IN ('P', 'S') OR (deptype = 'i' AND classid = 'pg_constraint'::regclass)
) d WHERE part ~ 'trips_old|stops_1|of_trip_' AND part !~ 'RI_' ORDER BY 1, 2;
---
part | deptype | needs
constraint of_trip on table stops_1 | P | constraint of_trip on table stops
constraint of_trip on table stops_1 | S | table stops_1
constraint of_trip_1 on table stops | i | constraint of_trip on table stops
constraint of_trip_2 on table stops | i | constraint of_trip on table stops
constraint of_trip_3 on table stops | i | constraint of_trip_2 on table stops
constraint trips_old_pkey on table trips_old | P | constraint trips_pkey on table trips
constraint trips_old_pkey on table trips_old | S | table trips_old
index trips_old_pkey | P | index trips_pkey
index trips_old_pkey | S | table trips_old
trigger unchanged on table stops_1 | P | trigger unchanged on table stops
trigger unchanged on table stops_1 | S | table stops_1
SELECT 11

DROP TRIGGER unchanged ON stops;
---
DROP TRIGGER

# An action is one statement on the partitioned table, so the statement triggers of its partitions do not fire.
DO $$ BEGIN
  CREATE TABLE fired (name text, command text, stops text);
  CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
    'BEGIN INSERT INTO fired SELECT TG_TABLE_NAME, TG_OP, string_agg(gone::text, '' '' ORDER BY zone, trip) FROM gone; RETURN NULL; END';
  CREATE TRIGGER deleted AFTER DELETE ON stops_2 REFERENCING OLD TABLE AS gone EXECUTE FUNCTION note();
  CREATE TRIGGER updated AFTER UPDATE ON stops_2 REFERENCING OLD TABLE AS gone EXECUTE FUNCTION note();
  INSERT INTO trips VALUES (2), (3), (4), (11);
  INSERT INTO stops SELECT zone, id FROM trips, generate_series(1, 2) zone;
END $$;
---
DO

UPDATE trips SET id = id - 1 WHERE id < 4;
---
UPDATE 2

DELETE FROM trips WHERE id = 1;
---
DELETE 1

TABLE fired;
---
name | command | stops
SELECT 0

CREATE TRIGGER deleted AFTER DELETE ON stops REFERENCING OLD TABLE AS gone EXECUTE FUNCTION note();
---
CREATE TRIGGER

CREATE TRIGGER updated AFTER UPDATE ON stops REFERENCING OLD TABLE AS gone EXECUTE FUNCTION note();
---
CREATE TRIGGER

UPDATE trips SET id = 3 WHERE id = 2;
---
UPDATE 1

DELETE FROM trips WHERE id > 3;
---
DELETE 2

TABLE fired ORDER BY command;
---
name | command | stops
stops | DELETE | (1,4) (1,11) (2,4) (2,11)
stops | UPDATE | (1,2) (2,2)
SELECT 2

TABLE stops ORDER BY zone;
---
zone | trip
1 | 3
2 | 3
SELECT 2
