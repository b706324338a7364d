# PostgreSQL differs: it lacks this setting.
SET postgres_version = 18;
---
SET

SELECT current_setting('app.a', true) IS NULL AS is_unknown, set_config('app.b', '1', true);
---
is_unknown | set_config
t | 1
SELECT 1

BEGIN;
---
BEGIN

SET LOCAL app.a = 1;
---
SET

SAVEPOINT s;
---
SAVEPOINT

SET app.c = 1;
---
SET

ROLLBACK TO s;
---
ROLLBACK

COMMIT;
---
COMMIT

BEGIN;
---
BEGIN

SET app.d = 1;
---
SET

ROLLBACK;
---
ROLLBACK

DO 'BEGIN SET app.e = 1; RAISE division_by_zero; EXCEPTION WHEN OTHERS THEN NULL; END';
---
DO

CREATE FUNCTION f() RETURNS INT LANGUAGE sql SET app.f = 1 AS 'SELECT 1';
---
CREATE FUNCTION

SELECT f();
---
f
1
SELECT 1

SELECT array_agg(current_setting('app.' || x, true) ORDER BY x) FROM unnest('{a,b,c,d,e,f,g}'::text[]) x;
---
array_agg
{"","","","","","",NULL}
SELECT 1
