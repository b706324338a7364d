# current_user is no constant, so a cast of it fails only if a row needs the result.
CREATE TABLE y (id int PRIMARY KEY, u varchar(3) DEFAULT current_user);
---
CREATE TABLE

CREATE TABLE p (id int PRIMARY KEY);
---
CREATE TABLE

WITH w AS (DELETE FROM p WHERE id = 1 RETURNING *) INSERT INTO y (id) SELECT id FROM w RETURNING *;
---
id | u
INSERT 0 0

INSERT INTO y (id) SELECT id FROM p;
---
INSERT 0 0

UPDATE y SET u = DEFAULT;
---
UPDATE 0

UPDATE y SET u = current_schema WHERE id = 1;
---
UPDATE 0

SELECT current_user::text::int AS n FROM p;
---
n
SELECT 0

INSERT INTO y VALUES (1, 'a') ON CONFLICT (id) DO UPDATE SET u = session_user;
---
INSERT 0 1

SELECT CASE WHEN id = 2 THEN current_user::text::int END AS n, current_user::varchar(3) AS cut FROM y;
---
n | cut
NULL | roo
SELECT 1

# A row that needs it gets the error.
INSERT INTO y (id) VALUES (2);
---
22001 value too long for type character varying(3)

INSERT INTO y VALUES (2, 'b'), (3, DEFAULT);
---
22001 value too long for type character varying(3)

INSERT INTO y (id) SELECT generate_series(2, 3000);
---
22001 value too long for type character varying(3)

UPDATE y SET u = DEFAULT;
---
22001 value too long for type character varying(3)

SELECT current_user::text::int FROM y;
---
22P02 invalid input syntax for type integer: "root"

ALTER TABLE p ADD u varchar(3) DEFAULT current_user;
---
22001 value too long for type character varying(3)
