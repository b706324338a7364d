# ROW(t.*) stands for the columns that the table had when the definition was stored.  The row t gains new ones.
CREATE TABLE t (a int); CREATE TABLE u (a int, b int); CREATE TABLE log (x text); INSERT INTO t VALUES (1); INSERT INTO u VALUES (1, 5);
---
CREATE TABLE
CREATE TABLE
CREATE TABLE
INSERT 0 1
INSERT 0 1

CREATE VIEW w AS SELECT ROW(x.*)::text AS fixed, x::text AS whole FROM t x(c) WHERE ROW(x.*) IS NOT NULL AND ((x).*, 2) = (1, 2);
---
CREATE VIEW

CREATE MATERIALIZED VIEW m AS SELECT ROW(t.*)::text FROM t;
---
SELECT 1

CREATE FUNCTION f() RETURNS text BEGIN ATOMIC SELECT ROW(t.*)::text FROM t; END;
---
CREATE FUNCTION

CREATE RULE r AS ON INSERT TO t DO INSERT INTO log VALUES (ROW(new.*)::text);
---
CREATE RULE

CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN INSERT INTO log VALUES ('fired'); RETURN new; END$$;
---
CREATE FUNCTION

CREATE TRIGGER g AFTER INSERT ON t FOR EACH ROW WHEN (ROW(new.*) IS NOT NULL) EXECUTE FUNCTION note();
---
CREATE TRIGGER

CREATE POLICY p ON u USING (EXISTS (SELECT FROM t WHERE ROW(t.*, 0) < ROW(u.*)));
---
CREATE POLICY

# The alias of a join keeps its columns too.
CREATE VIEW places AS SELECT z FROM (t CROSS JOIN u) j(x, y, z); CREATE VIEW joined AS SELECT j::text FROM (t JOIN u USING (a)) j;
---
CREATE VIEW
CREATE VIEW

ALTER TABLE t ADD b int; ALTER TABLE t RENAME a TO id; REFRESH MATERIALIZED VIEW m;
---
ALTER TABLE
ALTER TABLE
REFRESH MATERIALIZED VIEW

SELECT *, f() FROM w, m, places, joined;
---
fixed | whole | row | z | j | f
(1) | (1,) | (1) | 5 | (1,5) | (1)
SELECT 1

INSERT INTO t VALUES (2); SELECT x FROM log ORDER BY x;
---
INSERT 0 1
x
(2)
fired
SELECT 2

SELECT qual FROM pg_policies;
---
qual
(EXISTS ( SELECT 1
   FROM t
  WHERE (ROW(t.id, 0) < ROW(u.a, u.b))))
SELECT 1
