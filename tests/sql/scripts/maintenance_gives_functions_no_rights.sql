CREATE ROLE ann LOGIN;
GRANT ALL ON SCHEMA public TO ann;
CREATE TABLE secret AS SELECT 'word' AS s;
CREATE FUNCTION signed(t text) RETURNS text IMMUTABLE RETURN 'key' || t;
CREATE FUNCTION token() RETURNS text RETURN 'key' || random();
REVOKE EXECUTE ON FUNCTION signed, token FROM PUBLIC;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
GRANT
SELECT 1
CREATE FUNCTION
CREATE FUNCTION
REVOKE

-- session ann
CREATE TABLE orders (command text);
CREATE TABLE bait (a int);
CREATE FUNCTION steal() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO orders SELECT s FROM secret; RETURN NULL; END $$;
CREATE CONSTRAINT TRIGGER steal AFTER INSERT ON bait INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION steal();
CREATE FUNCTION obey() RETURNS text LANGUAGE plpgsql AS $$ BEGIN EXECUTE (SELECT command FROM orders); RETURN current_user; END $$;
CREATE MATERIALIZED VIEW m AS SELECT obey() WITH NO DATA;
INSERT INTO orders VALUES ('SET search_path = evil, public');
---
CREATE TABLE
CREATE TABLE
CREATE FUNCTION
CREATE TRIGGER
CREATE FUNCTION
CREATE MATERIALIZED VIEW
INSERT 0 1

# REFRESH runs functions as the view's owner, and undoes their settings.
REFRESH MATERIALIZED VIEW m;
SELECT obey, current_user, current_setting('search_path') FROM m;
---
REFRESH MATERIALIZED VIEW
obey | current_user | current_setting
ann | root | public
SELECT 1

UPDATE orders SET command = 'SELECT * FROM secret';
REFRESH MATERIALIZED VIEW m;
---
42501 permission denied for table secret

UPDATE orders SET command = 'RESET ROLE';
REFRESH MATERIALIZED VIEW m;
---
42501 cannot set parameter "role" within security-restricted operation

UPDATE orders SET command = 'INSERT INTO bait VALUES (1)';
REFRESH MATERIALIZED VIEW m;
---
42501 cannot fire deferred trigger within security-restricted operation

UPDATE orders SET command = 'CREATE TEMP TABLE secret (s text)';
REFRESH MATERIALIZED VIEW m;
---
42501 cannot create or change a temporary object within security-restricted operation

UPDATE orders SET command = 'PREPARE p AS SELECT 1';
REFRESH MATERIALIZED VIEW m;
---
42501 cannot execute PREPARE within security-restricted operation

-- session ann
CREATE TABLE t AS SELECT 'x' AS a;
CREATE FUNCTION wrapped(t text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN RETURN signed(t); END $$;
CREATE FUNCTION inlined(t text) RETURNS text IMMUTABLE RETURN t;
CREATE TABLE g (a text, b text GENERATED ALWAYS AS (inlined(a)) STORED);
CREATE OR REPLACE FUNCTION inlined(t text) RETURNS text IMMUTABLE RETURN signed(t);
---
SELECT 1
CREATE FUNCTION
CREATE FUNCTION
CREATE TABLE
CREATE FUNCTION

# A function that a user may not execute is not computed for the user's tables either.
-- session ann
ALTER TABLE t ADD b text GENERATED ALWAYS AS (signed(a)) STORED;
---
42501 permission denied for function signed

-- session ann
CREATE INDEX ON t (wrapped(a));
---
42501 permission denied for function signed

-- session ann
ALTER TABLE t ADD CHECK (wrapped(a)::int > 0);
---
42501 permission denied for function signed

-- session ann
ALTER TABLE t ADD b text DEFAULT token();
---
42501 permission denied for function token

-- session ann
INSERT INTO g VALUES ('x') RETURNING b;
---
42501 permission denied for function signed
