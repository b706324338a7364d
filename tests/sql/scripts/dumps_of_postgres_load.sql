# As pg_dump writes them.
SELECT pg_catalog.set_config('search_path', '', false) = '' AS is_empty;
---
is_empty
t
SELECT 1

SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
SET default_tablespace = '';
SET default_table_access_method = heap;
---
SET
SET
SET
SET
SET
SET

CREATE SCHEMA app;
---
CREATE SCHEMA

ALTER SCHEMA app OWNER TO root;
---
ALTER SCHEMA

ALTER SCHEMA app OWNER TO nobody;
---
42704 role "nobody" does not exist
hint: There are no roles yet. CREATE ROLE makes one; for dumps of PostgreSQL, there is pg_dump --no-owner --no-privileges.

ALTER SCHEMA nothing OWNER TO root;
---
3F000 schema "nothing" does not exist

CREATE TABLE app.orders (
    id bigint NOT NULL,
    total numeric(12,2),
    status character varying(20) DEFAULT 'new'::character varying NOT NULL,
    CONSTRAINT status_known CHECK (((status)::text = ANY ((ARRAY['new'::character varying, 'paid'::character varying])::text[])))
);
---
CREATE TABLE

ALTER TABLE app.orders OWNER TO root;
---
ALTER TABLE

ALTER TABLE app.orders ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME app.orders_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
---
ALTER TABLE

INSERT INTO app.orders OVERRIDING SYSTEM VALUE VALUES (1, 10.50, 'new');
INSERT INTO app.orders (id, total) OVERRIDING SYSTEM VALUE VALUES (2, 3.00);
---
INSERT 0 1
INSERT 0 1

INSERT INTO app.orders (id, total) VALUES (2, 3.00);
---
428C9 cannot insert a non-DEFAULT value into column "id"
detail: Column "id" is an identity column defined as GENERATED ALWAYS.

SELECT pg_catalog.setval('app.orders_id_seq', 2, true);
---
setval
2
SELECT 1

ALTER TABLE ONLY app.orders
    ADD CONSTRAINT orders_pkey PRIMARY KEY (id);
---
ALTER TABLE

CREATE INDEX orders_open ON app.orders USING btree (id, total DESC) WHERE ((status)::text = 'new'::text);
---
CREATE INDEX

INSERT INTO app.orders (total) VALUES (7);
---
INSERT 0 1

INSERT INTO app.orders (status) VALUES ('nope');
---
23514 new row for relation "orders" violates check constraint "status_known"
detail: Failing row contains (4, null, nope).

SELECT * FROM app.orders ORDER BY id;
---
id | total | status
1 | 10.50 | new
2 | 3.00 | new
3 | 7.00 | new
SELECT 3

# Notices are less severe than warnings.
CREATE SCHEMA IF NOT EXISTS app;
---
CREATE SCHEMA

SET client_min_messages = notice;
---
SET

CREATE SCHEMA IF NOT EXISTS app;
---
notice: 42P06 schema "app" already exists, skipping
CREATE SCHEMA

SET client_min_messages = nonsense;
---
22023 invalid value for parameter "client_min_messages": "nonsense"
hint: Available values: debug5, debug4, debug3, debug2, debug1, log, notice, warning, error.

# pg_dump 18 writes statistics, which dsdb checks and then ignores.
SELECT * FROM pg_catalog.pg_restore_relation_stats('version', '180000'::integer, 'schemaname', 'app', 'relname', 'orders', 'reltuples', '-1'::real);
SELECT * FROM pg_catalog.pg_restore_attribute_stats('schemaname', 'app', 'attname', 'id', 'relname', 'orders', 'inherited', 'f'::boolean, 'most_common_freqs', '{0.5}'::real[]);
SELECT pg_clear_relation_stats('app', 'orders'), pg_clear_attribute_stats('app', 'orders', 'id', false), 1 AS one;
---
pg_restore_relation_stats
t
SELECT 1
pg_restore_attribute_stats
t
SELECT 1
pg_clear_relation_stats | pg_clear_attribute_stats | one
 |  | 1
SELECT 1
