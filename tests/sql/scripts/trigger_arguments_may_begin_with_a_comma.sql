# As in PostgreSQL, a comma before the first argument of a trigger adds no argument.

CREATE TABLE t (id int PRIMARY KEY, seen text);
---
CREATE TABLE

CREATE FUNCTION see() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.seen = TG_NARGS || TG_ARGV[0]; RETURN NEW; END';
---
CREATE FUNCTION

CREATE TRIGGER see BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION see(,);
---
42601 syntax error at or near ")"

CREATE TRIGGER see BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION see(, 'a');
---
CREATE TRIGGER

INSERT INTO t VALUES (1) RETURNING seen;
---
seen
1a
INSERT 0 1
