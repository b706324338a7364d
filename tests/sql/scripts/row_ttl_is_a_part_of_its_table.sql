# The options of a row TTL are checked, follow their table's changes, and show in its definition, but not in pg_class.

CREATE TABLE t (id INT PRIMARY KEY, seen TIMESTAMPTZ, n INT) WITH (fillfactor = 70, ttl_expiration_expression = $$seen + INTERVAL '1 day'$$);
---
x

SELECT reloptions FROM pg_class WHERE relname = 't';
---
x

ALTER TABLE t RENAME seen TO last_seen;
---
x

ALTER TABLE t SET (ttl = 'on', ttl_job_cron = '*/5 * * * *', ttl_pause, ttl_delete_batch_size = 500);
---
x

SHOW CREATE TABLE t;
---
x

ALTER TABLE t RESET (ttl_job_cron, ttl_pause, ttl_delete_batch_size), ALTER last_seen TYPE TIMESTAMP;
---
x

SHOW CREATE DATABASE;
---
x

ALTER TABLE t ALTER last_seen TYPE INTERVAL USING NULL;
---
x

ALTER TABLE t DROP last_seen;
---
x

ALTER TABLE t DROP last_seen CASCADE;
---
x

ALTER TABLE t SET (ttl_pause = true);
---
x

ALTER TABLE t ADD ends DATE, SET (ttl_expiration_expression = 'ends');
---
x

ALTER TABLE t SET (ttl_expiration_expression = 'n');
---
x

ALTER TABLE t SET (ttl_expiration_expression = 'endz');
---
x

ALTER TABLE t SET (ttl_expiration_expression = 'ends FROM t');
---
x

ALTER TABLE t SET (ttl_expiration_expression = 'ends; DROP TABLE t');
---
x

ALTER TABLE t SET (ttl_expiration_expression = '');
---
x

ALTER TABLE t SET (ttl_expiration_expression = 'ends) OR (true');
---
x

ALTER TABLE t SET (ttl_expiration_expression = '(SELECT max(ends) FROM t)');
---
x

ALTER TABLE t SET (ttl_expiration_expression = 'ends + (random() * 9)::int');
---
x

ALTER TABLE t SET (ttl_job_cron = 'often');
---
x

ALTER TABLE t SET (ttl_delete_batch_size = 0);
---
x

ALTER TABLE t SET (ttl = off);
---
x

ALTER TABLE t SET (ttl_expire_after = '3 days');
---
x

CREATE TEMP TABLE brief (ends DATE) WITH (ttl_expiration_expression = 'ends');
---
x

CREATE MATERIALIZED VIEW m AS SELECT ends FROM t;
---
x

ALTER MATERIALIZED VIEW m SET (ttl_expiration_expression = 'ends');
---
x

CREATE FUNCTION later(day DATE) RETURNS DATE IMMUTABLE LANGUAGE sql RETURN day + 7;
---
x

CREATE TABLE copied WITH (ttl_expiration_expression = 'later(ends)') AS SELECT ends FROM t;
---
x

ALTER FUNCTION later RENAME TO after_a_week;
---
x

SHOW CREATE TABLE copied;
---
x

DROP FUNCTION after_a_week;
---
x

DROP FUNCTION after_a_week CASCADE;
---
x

ALTER TABLE t RESET (ttl);
---
x

SHOW CREATE TABLE t;
---
x
