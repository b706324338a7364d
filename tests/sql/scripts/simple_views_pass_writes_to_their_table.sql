CREATE TABLE t (id SERIAL PRIMARY KEY, n INT DEFAULT 7, secret TEXT); CREATE VIEW v AS SELECT n AS amount, id, n * 2 AS twice FROM t WHERE n > 0; CREATE VIEW small (key, a, b) AS SELECT id, amount, twice FROM v x WHERE x.twice < 100;
---
CREATE TABLE
CREATE VIEW
CREATE VIEW

INSERT INTO v VALUES (1), (-1), (DEFAULT), (60) RETURNING *;
---
amount | id | twice
1 | 1 | 2
-1 | 2 | -2
7 | 3 | 14
60 | 4 | 120
INSERT 0 4

UPDATE small SET a = b + 1 WHERE b > 2 RETURNING *;
---
key | a | b
3 | 15 | 30
UPDATE 1

INSERT INTO v (id, amount) VALUES (1, 4) ON CONFLICT (id) DO UPDATE SET amount = excluded.twice + v.twice RETURNING *;
---
amount | id | twice
10 | 1 | 20
INSERT 0 1

ALTER TABLE t RENAME n TO m; DELETE FROM small USING (VALUES (1), (2), (4)) k (id) WHERE key = k.id RETURNING to_json(small); SELECT * FROM t ORDER BY id;
---
ALTER TABLE
to_json
{"key":1,"a":10,"b":20}
DELETE 1
id | m | secret
2 | -1 | NULL
3 | 15 | NULL
4 | 60 | NULL
SELECT 3

UPDATE small SET b = 1;
---
0A000 cannot update column "b" of view "small"
detail: View columns that are not columns of their base relation are not updatable.

INSERT INTO v (secret) VALUES ('x');
---
42703 column "secret" of relation "v" does not exist

# Other views take no writes.

CREATE VIEW counted AS SELECT count(*) FROM t; CREATE VIEW joined AS SELECT t.id FROM t, v; CREATE VIEW above AS SELECT * FROM joined; CREATE VIEW series AS SELECT id, generate_series(1, 2) FROM t; CREATE VIEW computed AS SELECT id + 1 AS x FROM t;
---
CREATE VIEW
CREATE VIEW
CREATE VIEW
CREATE VIEW
CREATE VIEW

DELETE FROM counted;
---
55000 cannot delete from view "counted"
detail: Views that return aggregate functions are not automatically updatable.
hint: To enable writing, provide an INSTEAD OF DELETE trigger.

UPDATE above SET id = 1;
---
55000 cannot update view "joined"
detail: Views that do not select from a single table or view are not automatically updatable.
hint: To enable writing, provide an INSTEAD OF UPDATE trigger.

DELETE FROM series;
---
55000 cannot delete from view "series"
detail: Views that return set-returning functions are not automatically updatable.
hint: To enable writing, provide an INSTEAD OF DELETE trigger.

DELETE FROM computed WHERE x = 0;
---
DELETE 0

# WITH CHECK OPTION refuses rows that the view would not show.

CREATE VIEW cascading AS SELECT * FROM v WHERE amount < 10 WITH CHECK OPTION; CREATE VIEW own AS SELECT * FROM v WHERE amount < 10 WITH LOCAL CHECK OPTION;
---
CREATE VIEW
CREATE VIEW

INSERT INTO cascading VALUES (-5);
---
44000 new row violates check option for view "v"

INSERT INTO own VALUES (-5);
---
INSERT 0 1

INSERT INTO own VALUES (NULL);
---
44000 new row violates check option for view "own"

INSERT INTO own VALUES (5); UPDATE own SET amount = 10;
---
44000 new row violates check option for view "own"

ALTER VIEW own RESET (check_option); INSERT INTO own VALUES (10);
---
ALTER VIEW
INSERT 0 1

CREATE VIEW wrong AS SELECT DISTINCT id FROM t WITH CHECK OPTION;
---
0A000 WITH CHECK OPTION is supported only on automatically updatable views
hint: Views containing DISTINCT are not automatically updatable.

ALTER VIEW counted SET (check_option = local);
---
0A000 WITH CHECK OPTION is supported only on automatically updatable views
hint: Views that return aggregate functions are not automatically updatable.

SELECT table_name, check_option, is_updatable, is_insertable_into FROM information_schema.views WHERE table_schema = 'public' ORDER BY 1;
---
table_name | check_option | is_updatable | is_insertable_into
above | NONE | NO | NO
cascading | CASCADED | YES | YES
computed | NONE | NO | NO
counted | NONE | NO | NO
joined | NONE | NO | NO
own | NONE | YES | YES
series | NONE | NO | NO
small | NONE | YES | YES
v | NONE | YES | YES
SELECT 9

SELECT column_name, is_updatable FROM information_schema.columns WHERE table_name = 'small' ORDER BY 1;
---
column_name | is_updatable
a | YES
b | NO
key | YES
SELECT 3

# The user needs rights on the view.  Its owner needs them on the table, and the owner's policies hold.

CREATE ROLE ann; CREATE ROLE bob; CREATE VIEW anns AS SELECT id, m FROM t; ALTER VIEW anns OWNER TO ann; GRANT SELECT, INSERT, UPDATE (m) ON anns TO bob; GRANT SELECT, UPDATE, DELETE ON t TO ann;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE ROLE
CREATE VIEW
ALTER VIEW
GRANT
GRANT

ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY positive ON t TO ann USING (m > 20);
---
ALTER TABLE
CREATE POLICY

SET ROLE bob; UPDATE anns SET m = m + 1 RETURNING *;
---
SET
id | m
4 | 61
UPDATE 1

UPDATE anns SET m = 0;
---
42501 new row violates row-level security policy for table "t"

UPDATE anns SET id = 0;
---
42501 permission denied for view anns

DELETE FROM anns;
---
42501 permission denied for view anns

INSERT INTO anns VALUES (90, 90);
---
42501 permission denied for table t

RESET ROLE; ALTER VIEW anns SET (security_invoker); SET ROLE bob;
---
RESET
ALTER VIEW
SET

UPDATE anns SET m = 70;
---
42501 permission denied for table t

RESET ROLE;
---
RESET

# No condition that may raise an error sees the rows behind a barrier.

CREATE VIEW guarded WITH (security_barrier) AS SELECT * FROM t WHERE m <> 61; UPDATE guarded SET secret = 'x' WHERE 1 / (m - 61) = 5;
---
CREATE VIEW
UPDATE 0

CREATE TABLE open (id INT); INSERT INTO open VALUES (3); CREATE VIEW listed WITH (security_barrier) AS SELECT * FROM t WHERE id IN (SELECT id FROM open); DELETE FROM listed WHERE 100 / (m - 61) < 0 RETURNING id;
---
CREATE TABLE
INSERT 0 1
CREATE VIEW
id
3
DELETE 1

ALTER VIEW own ALTER n SET DEFAULT 1;
---
0A000 ALTER VIEW ... ALTER COLUMN is not supported

# CHECK OPTION applies to the rows that ON CONFLICT writes, and not to those that it skips or replaces.

CREATE TABLE k (id INT PRIMARY KEY, n INT); INSERT INTO k VALUES (1, 1); CREATE VIEW low AS SELECT * FROM k WHERE n < 5 WITH CHECK OPTION; INSERT INTO low VALUES (1, 9), (2, 2) ON CONFLICT DO NOTHING; INSERT INTO low VALUES (1, 9) ON CONFLICT (id) DO UPDATE SET n = 3;
---
CREATE TABLE
INSERT 0 1
CREATE VIEW
INSERT 0 1
INSERT 0 1

INSERT INTO low VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET n = 9;
---
44000 new row violates check option for view "low"

INSERT INTO low VALUES (3, 9) ON CONFLICT DO NOTHING;
---
44000 new row violates check option for view "low"
