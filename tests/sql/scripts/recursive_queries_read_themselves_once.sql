# A query of WITH RECURSIVE can read a later one, and an inner WITH hides its name.

WITH RECURSIVE r(n) AS (SELECT * FROM one UNION ALL SELECT n + 1 FROM r WHERE n < 3), one AS (SELECT 1) SELECT n FROM r;
---
n
1
2
3
SELECT 3

WITH RECURSIVE r(n) AS (WITH r AS (SELECT 5) SELECT * FROM r) SELECT n FROM r;
---
n
5
SELECT 1

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r LEFT JOIN (VALUES (1)) v(x) ON x = n WHERE n < 3) SELECT n FROM r;
---
n
1
2
3
SELECT 3

# Other references to itself are errors.

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT (SELECT n FROM r) FROM r WHERE n < 3) SELECT n FROM r;
---
42P19 recursive reference to query "r" must not appear more than once

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT 2 WHERE 1 IN (SELECT n FROM r)) SELECT n FROM r;
---
42P19 recursive reference to query "r" must not appear within a subquery

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r RIGHT JOIN (VALUES (1)) v(x) ON x = n) SELECT n FROM r;
---
42P19 recursive reference to query "r" must not appear within an outer join

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT a.n FROM r a, r b) SELECT n FROM r;
---
42P19 recursive reference to query "r" must not appear more than once

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL (SELECT 2 EXCEPT SELECT n FROM r)) SELECT n FROM r;
---
42P19 recursive reference to query "r" must not appear within EXCEPT

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT max(n) FROM r) SELECT n FROM r;
---
42P19 aggregate functions are not allowed in a recursive query's recursive term

WITH RECURSIVE r(n) AS (SELECT n FROM r UNION ALL SELECT 1) SELECT n FROM r;
---
42P19 recursive reference to query "r" must not appear within its non-recursive term

WITH RECURSIVE r(n) AS (SELECT n FROM r) SELECT n FROM r;
---
42P19 recursive query "r" does not have the form non-recursive-term UNION [ALL] recursive-term

WITH RECURSIVE a AS (SELECT * FROM b), b AS (SELECT * FROM a) SELECT * FROM a;
---
0A000 mutual recursion between WITH items is not implemented

# A LIMIT ends a recursion.

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r) SELECT n FROM r WHERE n % 2 = 0 LIMIT 2 OFFSET 1;
---
n
4
6
SELECT 2

SELECT k, (WITH RECURSIVE r(n) AS (SELECT k UNION ALL SELECT n + k FROM r WHERE n < 99) SELECT n FROM r LIMIT 1 OFFSET 2) AS third
FROM (VALUES (1), (5)) AS v(k) ORDER BY k;
---
k | third
1 | 3
5 | 15
SELECT 2

SET executor = engine;
---
SET

# PostgreSQL stops this one by the LIMIT.

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL (WITH RECURSIVE q(n) AS (SELECT n FROM r UNION ALL SELECT n FROM q) SELECT n FROM q)) SELECT n FROM r LIMIT 3;
---
0A000 the recursion of "q" has no end, which is not supported inside another recursive query

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r FOR UPDATE) SELECT n FROM r;
---
0A000 FOR UPDATE is not allowed with UNION/INTERSECT/EXCEPT

# A recursion goes only as far as its readers want, also if they are several, or run for each outer row.

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r) SELECT (SELECT n FROM r WHERE n > 400 LIMIT 1) AS far, (SELECT n FROM r LIMIT 1) AS near;
---
far | near
401 | 1
SELECT 1

WITH RECURSIVE r(n) AS (SELECT 1 UNION SELECT n + 1 FROM r), q AS (SELECT n FROM r) SELECT x, n FROM (VALUES (1), (3)) v(x), LATERAL (SELECT n FROM q WHERE n > x * 100 LIMIT 1) z ORDER BY x;
---
x | n
1 | 101
3 | 301
SELECT 2

# WITH can stand before VALUES.

WITH x AS (SELECT 1 AS a) VALUES ((SELECT a FROM x)), (2);
---
column1
1
2
SELECT 2

SELECT 1 IN (WITH x AS (SELECT 1 AS a) VALUES ((SELECT a FROM x))) AS found;
---
found
t
SELECT 1
