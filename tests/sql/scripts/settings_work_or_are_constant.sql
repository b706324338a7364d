# A constant takes only its value.  A hint takes any, with a notice.

SHOW max_connections; SHOW wal_level; SHOW max_wal_size; SET default_with_oids = false; SET track_counts = on; RESET track_counts;
---
max_connections
1000
SHOW
wal_level
logical
SHOW
max_wal_size
1GB
SHOW
SET
SET
RESET

SET default_with_oids = true;
---
0A000 parameter "default_with_oids" does not support the value "true"
hint: Supported values: 'off'.

SET max_connections = 5;
---
55P02 parameter "max_connections" cannot be changed

SET constraint_exclusion = off; SET lc_messages = 'en_US.UTF-8';
---
notice: 00000 parameter "constraint_exclusion" has no effect in dsdb
SET
SET

SELECT name, setting, unit, vartype, context FROM pg_settings WHERE name IN ('block_size', 'log_min_duration_statement', 'wal_segment_size') ORDER BY 1;
---
name | setting | unit | vartype | context
block_size | 8192 | NULL | integer | internal
log_min_duration_statement | -1 | ms | integer | superuser
wal_segment_size | 16777216 | B | integer | internal
SELECT 3

# Below 1, extra_float_digits rounds.
CREATE TABLE t AS SELECT 0.1::float8 + 0.2::float8 AS d, 1234567.9::real AS r, 'Infinity'::float8 AS i;
SET extra_float_digits = 0; SELECT d::text, r::text, i::text, ARRAY[d]::text AS items, to_json(d) FROM t;
SET extra_float_digits = -13; SELECT d || '' AS d, r::text FROM t; SET extra_float_digits = 3; SELECT d::text FROM t;
---
SELECT 1
SET
d | r | i | items | to_json
0.3 | 1.23457e+06 | Infinity | {0.3} | 0.3
SELECT 1
SET
d | r
0.3 | 1e+06
SELECT 1
SET
d
0.30000000000000004
SELECT 1

CREATE ROLE ann; SET ROLE ann; SET log_min_duration_statement = 0;
---
42501 permission denied to set parameter "log_min_duration_statement"
hint: It takes a superuser.
