# The functions of extensions need no CREATE EXTENSION.

SELECT encode(digest('abc', 'sha1'), 'hex'), encode(digest('abc'::bytea, 'MD5'), 'hex'), encode(hmac('a', 'key', 'sha224'), 'hex');
---
encode | encode | encode
a9993e364706816aba3e25717850c26c9cd0d89d | 900150983cd24fb0d6963f7d28e17f72 | da6b634bdc14c43e4feac83189c85ee5595c67cf365098604b1d7293
SELECT 1

SELECT digest('abc', 'sha7');
---
22023 Cannot use "sha7": No such hash algorithm

SELECT length(gen_random_bytes(16)), gen_random_bytes(16) <> gen_random_bytes(16);
---
length | ?column?
16 | t
SELECT 1

SELECT gen_random_bytes(0);
---
39000 Length not in range

SELECT pgp_sym_encrypt('a', 'b');
---
0A000 the function pgp_sym_encrypt is not supported
detail: dsdb has only a part of these extensions.

SELECT uuid_nil(), uuid_generate_v3(uuid_ns_dns(), 'a.example'), uuid_generate_v5(uuid_ns_url(), 'ä');
---
uuid_nil | uuid_generate_v3 | uuid_generate_v5
00000000-0000-0000-0000-000000000000 | d026c051-d297-381f-8d13-c62993e8dd77 | 6da0b71f-c3b3-5afc-8afe-627e4bbf6e18
SELECT 1

SELECT substr(uuid_generate_v1()::text, 15, 1), substr(uuid_generate_v1mc()::text, 15, 1), substr(uuid_generate_v4()::text, 15, 1);
---
substr | substr | substr
1 | 1 | 4
SELECT 1

SELECT count(DISTINCT uuid_generate_v1()), count(DISTINCT uuid_generate_v4()), count(DISTINCT gen_random_bytes(9)) FROM generate_series(1, 3000);
---
count | count | count
3000 | 3000 | 3000
SELECT 1

SELECT unaccent('Hôtel Łódź Straße Œuvre ﬁn ½ «ё» 東京'), unaccent('unaccent', 'é');
---
unaccent | unaccent
Hotel Lodz Strasse OEuvre fin  1/2 <<е>> 東京 | e
SELECT 1

# An extension that an object uses counts as installed.

CREATE TABLE people (id UUID PRIMARY KEY DEFAULT uuid_generate_v4(), name TEXT, note TEXT DEFAULT 'digest(');
---
CREATE TABLE

SELECT extname, extnamespace::regnamespace::text, extversion FROM pg_extension ORDER BY 1;
---
extname | extnamespace | extversion
plpgsql | pg_catalog | 1.0
uuid-ossp | pg_catalog | 1.1
SELECT 2

DROP EXTENSION "uuid-ossp";
---
2BP01 cannot drop extension "uuid-ossp" because other objects depend on it
detail: default value for column id of table people depends on extension "uuid-ossp"
hint: Use DROP ... CASCADE to drop the dependent objects too.

CREATE SCHEMA extensions; CREATE EXTENSION "uuid-ossp" WITH SCHEMA extensions; CREATE EXTENSION unaccent VERSION '1.1' CASCADE;
---
CREATE SCHEMA
CREATE EXTENSION
CREATE EXTENSION

CREATE EXTENSION unaccent;
---
42710 extension "unaccent" already exists

CREATE EXTENSION IF NOT EXISTS unaccent; ALTER EXTENSION unaccent UPDATE;
---
notice: 42710 extension "unaccent" already exists, skipping
CREATE EXTENSION
notice: 00000 version "1.1" of extension "unaccent" is already installed
ALTER EXTENSION

CREATE EXTENSION postgis;
---
0A000 extension "postgis" is not available
hint: dsdb has bloom, btree_gin, btree_gist, citext, fuzzystrmatch, hstore, intarray, ltree, pg_cron, pg_stat_statements, pg_trgm, pgcrypto, plpyarrow, plpython3u, tablefunc, unaccent, uuid-ossp, vector.

CREATE EXTENSION pgcrypto SCHEMA missing;
---
3F000 schema "missing" does not exist

CREATE VIEW plain AS SELECT public.unaccent(name) AS name, extensions.uuid_nil() AS nil FROM people;
---
CREATE VIEW

INSERT INTO people (name) VALUES ('Zoë'); SELECT * FROM plain;
---
INSERT 0 1
name | nil
Zoe | 00000000-0000-0000-0000-000000000000
SELECT 1

SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef ORDER BY adnum;
---
pg_get_expr
extensions.uuid_generate_v4()
'digest('::text
SELECT 2

SELECT pg_get_viewdef('plain');
---
pg_get_viewdef
 SELECT unaccent(people.name) AS name,
    extensions.uuid_nil() AS nil
   FROM people;
SELECT 1

COMMENT ON EXTENSION unaccent IS 'for names'; SELECT extname, extnamespace::regnamespace::text, obj_description(oid, 'pg_extension') FROM pg_extension ORDER BY 1;
---
COMMENT
extname | extnamespace | obj_description
plpgsql | pg_catalog | PL/pgSQL procedural language
unaccent | public | for names
uuid-ossp | extensions | generate universally unique identifiers (UUIDs)
SELECT 3

SHOW CREATE DATABASE;
---
object_type | schema_name | object_name | create_statement
schema | extensions | extensions | CREATE SCHEMA extensions
extension | public | unaccent | CREATE EXTENSION IF NOT EXISTS unaccent SCHEMA public
extension | extensions | uuid-ossp | CREATE EXTENSION IF NOT EXISTS "uuid-ossp" SCHEMA extensions
table | public | people | CREATE TABLE people (
    id uuid NOT NULL DEFAULT extensions.uuid_generate_v4(),
    name text,
    note text DEFAULT 'digest('::text,
    CONSTRAINT people_pkey PRIMARY KEY (id)
)
view | public | plain | CREATE VIEW plain (name, nil) AS SELECT public.unaccent(people.name) AS name, extensions.uuid_nil() AS nil FROM public.people
comment | public | unaccent | COMMENT ON EXTENSION unaccent IS 'for names'
SHOW

# A user's function hides that of an extension.

CREATE FUNCTION unaccent(text) RETURNS text LANGUAGE sql AS $$ SELECT 'mine' $$; SELECT unaccent('é'), public.unaccent('é'), name FROM plain;
---
CREATE FUNCTION
unaccent | unaccent | name
mine | mine | Zoe
SELECT 1

ALTER EXTENSION unaccent SET SCHEMA extensions; SELECT extensions.unaccent('é');
---
ALTER EXTENSION
unaccent
e
SELECT 1

DROP SCHEMA extensions;
---
2BP01 cannot drop schema extensions because other objects depend on it
detail: extension "uuid-ossp" depends on schema extensions
default value for column id of table people depends on extension "uuid-ossp"
extension unaccent depends on schema extensions
view plain depends on extension unaccent
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP EXTENSION unaccent, "uuid-ossp" CASCADE;
---
notice: 00000 drop cascades to 2 other objects
DETAIL:  drop cascades to default value for column id of table people
drop cascades to view plain
DROP EXTENSION

SELECT name, installed_version FROM pg_available_extensions WHERE name IN ('unaccent', 'uuid-ossp', 'plpgsql') ORDER BY 1;
---
name | installed_version
plpgsql | 1.0
unaccent | NULL
uuid-ossp | NULL
SELECT 3

DROP EXTENSION unaccent;
---
42704 extension "unaccent" does not exist

# Rights.

CREATE ROLE guest; SET ROLE guest; CREATE EXTENSION pgcrypto;
---
42501 permission denied to create extension "pgcrypto"
hint: Must have CREATE privilege on current database to create this extension.

RESET ROLE; CREATE ROLE builder; GRANT CREATE ON DATABASE defaultdb TO builder; GRANT CREATE ON SCHEMA public TO builder; SET ROLE builder; CREATE EXTENSION pgcrypto;
---
RESET
CREATE ROLE
GRANT
GRANT
SET
CREATE EXTENSION

CREATE EXTENSION pg_stat_statements;
---
42501 permission denied to create extension "pg_stat_statements"
hint: Must be superuser to create this extension.

SELECT pg_stat_statements_reset();
---
42501 permission denied to reset the statistics of statements
hint: It takes a superuser.
