# The options of a row TTL are checked, follow their table's changes, and show in its definition, but not in pg_class.

CREATE TABLE t (id INT PRIMARY KEY, seen TIMESTAMPTZ, n INT) WITH (fillfactor = 70, ttl_expiration_expression = $$seen + INTERVAL '1 day'$$);
---
CREATE TABLE

SELECT reloptions FROM pg_class WHERE relname = 't';
---
reloptions
{fillfactor=70}
SELECT 1

ALTER TABLE t RENAME seen TO last_seen;
---
ALTER TABLE

ALTER TABLE t SET (ttl = 'on', ttl_job_cron = '*/5 * * * *', ttl_pause, ttl_delete_batch_size = 500);
---
ALTER TABLE

SHOW CREATE TABLE t;
---
table_name | create_statement
t | CREATE TABLE t (
    id integer NOT NULL,
    last_seen timestamp with time zone,
    n integer,
    CONSTRAINT t_pkey PRIMARY KEY (id)
) WITH (fillfactor='70', ttl_expiration_expression='last_seen + ''1 day''::interval', ttl_job_cron='*/5 * * * *', ttl_delete_batch_size='500', ttl_pause='true')
SHOW

ALTER TABLE t RESET (ttl_job_cron, ttl_pause, ttl_delete_batch_size), ALTER last_seen TYPE TIMESTAMP;
---
ALTER TABLE

SHOW CREATE DATABASE;
---
object_type | schema_name | object_name | create_statement
table | public | t | CREATE TABLE t (
    id integer NOT NULL,
    last_seen timestamp without time zone,
    n integer,
    CONSTRAINT t_pkey PRIMARY KEY (id)
) WITH (fillfactor='70')
ttl | public | t | ALTER TABLE t SET (ttl_expiration_expression='last_seen + ''1 day''::interval')
SHOW

ALTER TABLE t ALTER last_seen TYPE INTERVAL USING NULL;
---
42804 ttl_expiration_expression must be of type timestamp with time zone, timestamp or date, not interval

ALTER TABLE t DROP last_seen;
---
2BP01 cannot drop column last_seen of table t because other objects depend on it
detail: row TTL of table t depends on column last_seen of table t
hint: Use DROP ... CASCADE to drop the dependent objects too.

ALTER TABLE t DROP last_seen CASCADE;
---
notice: 00000 drop cascades to row TTL of table t
ALTER TABLE

ALTER TABLE t SET (ttl_pause = true);
---
22023 option "ttl_pause" needs "ttl_expiration_expression"

ALTER TABLE t ADD ends DATE, SET (ttl_expiration_expression = 'ends');
---
ALTER TABLE

ALTER TABLE t SET (ttl_expiration_expression = 'n');
---
42804 ttl_expiration_expression must be of type timestamp with time zone, timestamp or date, not integer
detail: The error is in ttl_expiration_expression: n

ALTER TABLE t SET (ttl_expiration_expression = 'endz');
---
42703 column "endz" does not exist
detail: The error is in ttl_expiration_expression: endz
hint: did you mean "ends"?

ALTER TABLE t SET (ttl_expiration_expression = 'ends FROM t');
---
42601 ttl_expiration_expression must be one expression
detail: The error is in ttl_expiration_expression: ends FROM t

ALTER TABLE t SET (ttl_expiration_expression = 'ends; DROP TABLE t');
---
42601 ttl_expiration_expression must be one expression
detail: The error is in ttl_expiration_expression: ends; DROP TABLE t

ALTER TABLE t SET (ttl_expiration_expression = '');
---
42601 syntax error at end of input
detail: The error is in ttl_expiration_expression: 

ALTER TABLE t SET (ttl_expiration_expression = 'ends) OR (true');
---
42601 ttl_expiration_expression must be one expression
detail: The error is in ttl_expiration_expression: ends) OR (true

ALTER TABLE t SET (ttl_expiration_expression = '(SELECT max(ends) FROM t)');
---
0A000 cannot use a sub-query in ttl_expiration_expression
detail: The error is in ttl_expiration_expression: (SELECT max(ends) FROM t)

ALTER TABLE t SET (ttl_expiration_expression = 'ends + (random() * 9)::int');
---
42P17 functions in ttl_expiration_expression must not be volatile
detail: The error is in ttl_expiration_expression: ends + (random() * 9)::int

ALTER TABLE t SET (ttl_job_cron = 'often');
---
22023 "often" is not a schedule
hint: Write it as in crontab, such as '30 2 * * *', or as @hourly, @daily, @weekly or @monthly.

ALTER TABLE t SET (ttl_delete_batch_size = 0);
---
22023 value 0 out of bounds for option "ttl_delete_batch_size"
detail: Valid values are between "1" and "100000".

ALTER TABLE t SET (ttl = off);
---
22023 option "ttl" cannot be turned off
hint: Use RESET (ttl), or SET (ttl_pause = true).

ALTER TABLE t SET (ttl_expire_after = '3 days');
---
0A000 ttl_expire_after is not supported
hint: Add a column such as expires_at TIMESTAMPTZ DEFAULT now() + INTERVAL '30 days', and name it in ttl_expiration_expression.

CREATE TEMP TABLE brief (ends DATE) WITH (ttl_expiration_expression = 'ends');
---
0A000 a row TTL of a temporary table is not supported

CREATE MATERIALIZED VIEW m AS SELECT ends FROM t;
---
SELECT 0

ALTER MATERIALIZED VIEW m SET (ttl_expiration_expression = 'ends');
---
42809 "m" is not a table, so it cannot have a row TTL

CREATE FUNCTION later(day DATE) RETURNS DATE IMMUTABLE LANGUAGE sql RETURN day + 7;
---
CREATE FUNCTION

CREATE TABLE copied WITH (ttl_expiration_expression = 'later(ends)') AS SELECT ends FROM t;
---
SELECT 0

ALTER FUNCTION later RENAME TO after_a_week;
---
ALTER FUNCTION

SHOW CREATE TABLE copied;
---
table_name | create_statement
copied | CREATE TABLE copied (
    ends date
) WITH (ttl_expiration_expression='public.after_a_week(ends)')
SHOW

DROP FUNCTION after_a_week;
---
2BP01 cannot drop function after_a_week(date) because other objects depend on it
detail: row TTL of table copied depends on function after_a_week(date)
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP FUNCTION after_a_week CASCADE;
---
notice: 00000 drop cascades to row TTL of table copied
DROP FUNCTION

ALTER TABLE t RESET (ttl);
---
ALTER TABLE

SHOW CREATE TABLE t;
---
table_name | create_statement
t | CREATE TABLE t (
    id integer NOT NULL,
    n integer,
    ends date,
    CONSTRAINT t_pkey PRIMARY KEY (id)
) WITH (fillfactor='70')
SHOW
