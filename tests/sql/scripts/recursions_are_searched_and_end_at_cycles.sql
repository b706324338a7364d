CREATE TABLE arcs (f INT, t INT);
---
CREATE TABLE

INSERT INTO arcs VALUES (1, 2), (1, 3), (2, 3), (3, 1);
---
INSERT 0 4

WITH RECURSIVE walk(f, t) AS (SELECT * FROM arcs WHERE f = 1 UNION ALL SELECT a.* FROM arcs a, walk w WHERE a.f = w.t)
CYCLE f, t SET is_cycle USING path SELECT * FROM walk ORDER BY path;
---
f | t | is_cycle | path
1 | 2 | f | {"(1,2)"}
2 | 3 | f | {"(1,2)","(2,3)"}
3 | 1 | f | {"(1,2)","(2,3)","(3,1)"}
1 | 2 | t | {"(1,2)","(2,3)","(3,1)","(1,2)"}
1 | 3 | f | {"(1,2)","(2,3)","(3,1)","(1,3)"}
3 | 1 | t | {"(1,2)","(2,3)","(3,1)","(1,3)","(3,1)"}
1 | 3 | f | {"(1,3)"}
3 | 1 | f | {"(1,3)","(3,1)"}
1 | 2 | f | {"(1,3)","(3,1)","(1,2)"}
2 | 3 | f | {"(1,3)","(3,1)","(1,2)","(2,3)"}
3 | 1 | t | {"(1,3)","(3,1)","(1,2)","(2,3)","(3,1)"}
1 | 3 | t | {"(1,3)","(3,1)","(1,3)"}
SELECT 12

CREATE VIEW walks AS WITH RECURSIVE walk AS (SELECT 1 AS n UNION SELECT t FROM arcs JOIN walk ON f = n)
SEARCH BREADTH FIRST BY n SET place CYCLE n SET seen TO 'yes' DEFAULT 'no' USING path, two AS (SELECT count(*) cycle, 1 a FROM arcs)
SELECT walk.* FROM walk, two;
---
42P16 column "place" has pseudo-type record

SELECT * FROM walks ORDER BY place, path;
---
42P01 relation "walks" does not exist

WITH RECURSIVE same AS (SELECT 1 AS n UNION ALL SELECT * FROM same) SEARCH DEPTH FIRST BY n SET s CYCLE n SET c USING p SELECT * FROM same ORDER BY s;
---
n | s | c | p
1 | {(1)} | f | {(1)}
1 | {(1),(1)} | t | {(1),(1)}
SELECT 2

WITH RECURSIVE same AS (SELECT 1 AS n UNION ALL SELECT * FROM same) CYCLE m SET c USING p SELECT * FROM same;
---
42601 cycle column "m" not in WITH query column list

WITH RECURSIVE same AS (SELECT 1 AS n UNION ALL SELECT * FROM same) CYCLE n SET n USING p SELECT * FROM same;
---
42601 column name "n" of SEARCH or CYCLE is already used in WITH query "same"

WITH RECURSIVE one AS (SELECT 1 AS n) CYCLE n SET c USING p SELECT * FROM one;
---
42601 WITH query is not recursive

CREATE RECURSIVE VIEW numbers (n) AS VALUES (1) UNION ALL SELECT n + 1 FROM numbers WHERE n < 3;
---
CREATE VIEW

SELECT * FROM numbers ORDER BY n;
---
n
1
2
3
SELECT 3

WITH RECURSIVE r(n) AS (WITH ends AS (SELECT min(f) a, max(f) b FROM arcs) SELECT a FROM ends UNION ALL SELECT n + 1 FROM r, ends WHERE n < b)
SELECT * FROM r ORDER BY n;
---
n
1
2
3
SELECT 3

WITH RECURSIVE r(n) AS (WITH again AS (SELECT 1 FROM r) SELECT 0 UNION SELECT * FROM again) SELECT * FROM r;
---
42P19 recursive reference to query "r" must not appear within a subquery
