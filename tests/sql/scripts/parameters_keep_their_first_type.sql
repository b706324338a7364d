# A parameter without a type gets one at its first conversion.  A second conversion of the same operand does not change it.
PREPARE listed AS SELECT c IN ($1, 1.5::float8) FROM (VALUES (2)) v (c); PREPARE parsed AS SELECT JSON($1 WITH UNIQUE KEYS);
---
PREPARE
PREPARE

SELECT parameter_types FROM pg_prepared_statements WHERE name = 'listed';
---
parameter_types
{integer}
SELECT 1

SELECT parameter_types FROM pg_prepared_statements WHERE name = 'parsed';
---
parameter_types
{text}
SELECT 1
