CREATE ROLE ann LOGIN; CREATE ROLE bob LOGIN;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE ROLE

CREATE OR REPLACE PROCEDURAL LANGUAGE plpgsql;
---
notice: 42710 extension "plpgsql" already exists, skipping
CREATE EXTENSION

CREATE LANGUAGE plpgsql;
---
42710 extension "plpgsql" already exists

ALTER PROCEDURAL LANGUAGE plpgsql OWNER TO ann;
---
ALTER LANGUAGE

-- session ann
REVOKE ALL ON LANGUAGE plpgsql FROM PUBLIC; COMMENT ON LANGUAGE plpgsql IS 'ours';
---
REVOKE
COMMENT

-- session bob
DO 'BEGIN END';
---
42501 permission denied for language plpgsql

-- session bob
ALTER LANGUAGE plpgsql OWNER TO bob;
---
42501 must be owner of language plpgsql

SELECT has_language_privilege('bob', 'plpgsql', 'USAGE'); GRANT USAGE ON LANGUAGE plpgsql TO bob;
---
has_language_privilege
f
SELECT 1
GRANT

-- session bob
DO 'BEGIN END';
---
DO

SELECT lanowner::regrole, lanacl, obj_description(oid, 'pg_language') FROM pg_language WHERE lanname = 'plpgsql';
---
lanowner | lanacl | obj_description
ann | {ann=U/ann,bob=U/ann} | ours
SELECT 1

SHOW CREATE DATABASE;
---
object_type | schema_name | object_name | create_statement
comment | public | public | COMMENT ON LANGUAGE plpgsql IS 'ours'
rights | plpgsql | NULL | ALTER LANGUAGE plpgsql OWNER TO ann
rights | plpgsql | NULL | REVOKE ALL ON LANGUAGE plpgsql FROM PUBLIC
rights | plpgsql | NULL | GRANT USAGE ON LANGUAGE plpgsql TO bob
SHOW

DROP ROLE ann;
---
2BP01 role "ann" cannot be dropped because some objects depend on it
detail: owner of language plpgsql in database defaultdb
hint: REASSIGN OWNED BY and DROP OWNED BY "ann" remove the dependencies, in each database.

REASSIGN OWNED BY ann TO bob; DROP ROLE ann;
---
REASSIGN OWNED
DROP ROLE

DROP LANGUAGE plpgsql;
---
2BP01 cannot drop language plpgsql because extension plpgsql requires it

DROP PROCEDURAL LANGUAGE IF EXISTS cobol;
---
notice: 00000 language "cobol" does not exist, skipping
DROP LANGUAGE
