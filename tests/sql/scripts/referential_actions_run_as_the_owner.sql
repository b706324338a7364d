CREATE ROLE ann;
CREATE ROLE bob;
GRANT ALL ON SCHEMA public TO ann;
SET ROLE ann;
CREATE TABLE log (what text, who text);
CREATE TABLE p (k text PRIMARY KEY);
GRANT ALL ON log, p TO bob;
INSERT INTO p VALUES ('ann'), ('anna'), ('bob'), ('1'), ('a'), ('b'), ('c');
CREATE FUNCTION own(t text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN t; END';
REVOKE ALL ON FUNCTION own FROM PUBLIC;
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO log VALUES (tg_name, current_user); RETURN old; END';
CREATE TABLE named (k text DEFAULT own(current_user) REFERENCES p ON DELETE SET DEFAULT);
CREATE DOMAIN word AS text CHECK (own(VALUE) <> '');
CREATE TABLE checked (k word CHECK (own(k) <> '') REFERENCES p ON UPDATE CASCADE);
CREATE SEQUENCE s;
CREATE TABLE numbered (k text DEFAULT nextval('s') REFERENCES p ON DELETE SET DEFAULT);
CREATE TABLE watched (k text REFERENCES p ON DELETE CASCADE);
CREATE TRIGGER early BEFORE DELETE ON watched FOR EACH ROW WHEN (own(current_user) = 'ann') EXECUTE FUNCTION note();
CREATE TRIGGER late AFTER DELETE ON watched FOR EACH ROW EXECUTE FUNCTION note();
CREATE RULE noted AS ON DELETE TO watched DO ALSO INSERT INTO log VALUES ('rule ' || old.k, current_user);
CREATE TABLE moved (k text DEFAULT current_user CHECK (own(k) <> '') REFERENCES p ON DELETE SET DEFAULT) PARTITION BY LIST (k);
CREATE TABLE moved_a PARTITION OF moved FOR VALUES IN ('a');
CREATE TABLE moved_rest PARTITION OF moved DEFAULT;
INSERT INTO named VALUES ('a'), ('b');
INSERT INTO checked VALUES ('c');
INSERT INTO numbered VALUES ('a');
INSERT INTO watched VALUES ('a');
INSERT INTO moved VALUES ('a');
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE ROLE
GRANT
SET
CREATE TABLE
CREATE TABLE
GRANT
INSERT 0 7
CREATE FUNCTION
REVOKE
CREATE FUNCTION
CREATE TABLE
CREATE DOMAIN
CREATE TABLE
CREATE SEQUENCE
CREATE TABLE
CREATE TABLE
CREATE TRIGGER
CREATE TRIGGER
CREATE RULE
CREATE TABLE
CREATE TABLE
CREATE TABLE
INSERT 0 2
INSERT 0 1
INSERT 0 1
INSERT 0 1
INSERT 0 1

# Defaults, checks, rules and BEFORE triggers run as the owner, and AFTER triggers as the caller.
SET ROLE bob;
DELETE FROM p WHERE k = 'a';
UPDATE p SET k = 'd' WHERE k = 'c';
SELECT current_user;
RESET ROLE;
SELECT * FROM checked, numbered, moved_rest;
SELECT * FROM log ORDER BY what;
---
SET
DELETE 1
UPDATE 1
current_user
bob
SELECT 1
RESET
k | k | k
d | 1 | ann
SELECT 1
what | who
early | ann
late | bob
rule a | ann
SELECT 3

# A cached action follows its owner's name.
ALTER ROLE ann RENAME TO anna;
SET ROLE bob;
DELETE FROM p WHERE k = 'b';
RESET ROLE;
SELECT * FROM named ORDER BY k;
---
ALTER ROLE
SET
DELETE 1
RESET
k
ann
anna
SELECT 2
