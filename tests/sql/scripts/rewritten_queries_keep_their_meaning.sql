CREATE TABLE b (who int, w int);
---
CREATE TABLE

INSERT INTO b VALUES (0, 0), (0, 1), (1, 1), (2, 2);
---
INSERT 0 4

# The arguments of rank() belong to the group.  So they are NULL where a grouping set lacks their key.
SELECT w, rank(w) WITHIN GROUP (ORDER BY who), cume_dist(w + 0) WITHIN GROUP (ORDER BY who DESC) FROM b GROUP BY ROLLUP (w) ORDER BY 1;
---
w | rank | cume_dist
0 | 1 | 1
1 | 2 | 0.6666666666666666
2 | 1 | 1
NULL | 5 | 0.2
SELECT 4

SELECT w, who, dense_rank(w, who + 1) WITHIN GROUP (ORDER BY who, w) FROM b WHERE w < 2 GROUP BY CUBE (w, who) ORDER BY 1, 2;
---
w | who | dense_rank
0 | 0 | 2
0 | NULL | 2
1 | 0 | 2
1 | 1 | 2
1 | NULL | 3
NULL | 0 | 3
NULL | 1 | 2
NULL | NULL | 4
SELECT 8

SELECT w, w + 1 AS next, rank(w + 1) WITHIN GROUP (ORDER BY who) FROM b GROUP BY GROUPING SETS (w, w + 1) ORDER BY 1, 2;
---
w | next | rank
0 | NULL | 2
1 | NULL | 3
2 | NULL | 2
NULL | 1 | 2
NULL | 2 | 3
NULL | 3 | 2
SELECT 6

SELECT w, (SELECT rank(w) WITHIN GROUP (ORDER BY who)) FROM b GROUP BY ROLLUP (w) ORDER BY 1;
---
w | rank
0 | 1
1 | 2
2 | 1
NULL | 5
SELECT 4

CREATE TABLE p (owner int, w int);
---
CREATE TABLE

INSERT INTO p VALUES (0, 5), (1, 5), (7, 5);
---
INSERT 0 3

ALTER TABLE p ENABLE ROW LEVEL SECURITY;
---
ALTER TABLE

CREATE ROLE al;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

GRANT SELECT ON p, b TO al;
---
GRANT

# An aggregate without GROUP BY always has a row.
CREATE POLICY counted ON p USING (EXISTS (SELECT count(*) FROM b WHERE who = owner));
---
CREATE POLICY

SET ROLE al;
---
SET

SELECT owner FROM p ORDER BY 1;
---
owner
0
1
7
SELECT 3

RESET ROLE;
---
RESET

ALTER POLICY counted ON p USING (EXISTS (SELECT DISTINCT ON (w * 0) who FROM b WHERE who = owner));
---
ALTER POLICY

SET ROLE al;
---
SET

SELECT owner FROM p ORDER BY 1;
---
owner
0
1
SELECT 2

RESET ROLE;
---
RESET

# A sub-query of a policy stays as it is if it would mean something else without the row.
CREATE POLICY other1 ON p USING (1 IN (SELECT count(*) FROM b WHERE who = owner));
---
CREATE POLICY

CREATE POLICY other2 ON p USING (1 IN (SELECT row_number() OVER () FROM b WHERE who = owner));
---
CREATE POLICY

CREATE POLICY other3 ON p USING (EXISTS (SELECT generate_series(1, w) FROM b WHERE who = owner));
---
CREATE POLICY

CREATE POLICY other4 ON p USING (EXISTS (SELECT FROM b WHERE who = owner + w));
---
CREATE POLICY

SELECT policyname FROM pg_policies WHERE policyname LIKE 'other_' AND qual LIKE '%p.owner%' ORDER BY 1;
---
policyname
other1
other2
other3
other4
SELECT 4
