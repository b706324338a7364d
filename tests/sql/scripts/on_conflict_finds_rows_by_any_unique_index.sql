CREATE TABLE t (id INT PRIMARY KEY, a INT UNIQUE, b TEXT, c INT, CONSTRAINT bc UNIQUE (b, c) INCLUDE (a));
---
CREATE TABLE

CREATE UNIQUE INDEX lowered ON t (lower(b)) WHERE c > 10;
---
CREATE INDEX

INSERT INTO t VALUES (1, 1, 'x', 1), (2, 2, 'y', 20), (3, NULL, NULL, 3);
---
INSERT 0 3

# Without a target, DO NOTHING skips rows that conflict in any index.

INSERT INTO t VALUES (1, 9, 'q', 1), (4, 1, 'q', 1), (4, 9, 'x', 1), (4, 9, 'Y', 30), (4, 4, 'q', 1), (5, 4, 'r', 1) ON CONFLICT DO NOTHING RETURNING *;
---
id | a | b | c
4 | 4 | q | 1
INSERT 0 1

# With a target, other indexes raise an error.

INSERT INTO t VALUES (5, 1, 'q', 2) ON CONFLICT (a) DO NOTHING;
---
INSERT 0 0

INSERT INTO t VALUES (1, 5, 'q', 2) ON CONFLICT (a) DO NOTHING;
---
23505 duplicate key value violates unique constraint "t_pkey"
detail: Key (id)=(1) already exists.

INSERT INTO t VALUES (9, 1, 'q', 2) ON CONFLICT (a) DO UPDATE SET c = excluded.c + t.c, id = excluded.id RETURNING *;
---
id | a | b | c
9 | 1 | x | 3
INSERT 0 1

INSERT INTO t VALUES (10, NULL, 'x', 3) ON CONFLICT (c, b) DO UPDATE SET a = 77 RETURNING *;
---
id | a | b | c
9 | 77 | x | 3
INSERT 0 1

INSERT INTO t VALUES (10, NULL, 'Y', 30) ON CONFLICT (lower(b)) WHERE c > 10 DO UPDATE SET b = excluded.b RETURNING *;
---
id | a | b | c
2 | 2 | Y | 20
INSERT 0 1

INSERT INTO t VALUES (10, NULL, 'Y', 30) ON CONFLICT (lower(b)) DO NOTHING;
---
42P10 there is no unique or exclusion constraint matching the ON CONFLICT specification

INSERT INTO t VALUES (11, NULL, 'Y', 20) ON CONFLICT ON CONSTRAINT bc DO UPDATE SET b = 'z' RETURNING *;
---
id | a | b | c
2 | 2 | z | 20
INSERT 0 1

INSERT INTO t VALUES (11, NULL, 'Y', 20) ON CONFLICT ON CONSTRAINT lowered DO NOTHING;
---
42704 constraint "lowered" for table "t" does not exist

INSERT INTO t VALUES (9, NULL, 'Y', 20) ON CONFLICT ON CONSTRAINT t_pkey DO NOTHING;
---
INSERT 0 0

INSERT INTO t VALUES (9, NULL, 'Y', 20) ON CONFLICT (b) DO NOTHING;
---
42P10 there is no unique or exclusion constraint matching the ON CONFLICT specification

# NULLs conflict with nothing.

INSERT INTO t VALUES (12, NULL, NULL, 3), (13, NULL, NULL, 3) ON CONFLICT (b, c) DO UPDATE SET c = 0;
---
INSERT 0 2

# Each row sees those before it.

INSERT INTO t VALUES (20, 20, 'n', 1), (21, 20, 'm', 1) ON CONFLICT (a) DO UPDATE SET c = 0;
---
21000 ON CONFLICT DO UPDATE command cannot affect row a second time
hint: Ensure that no rows proposed for insertion within the same command have duplicate constrained values.

INSERT INTO t VALUES (20, 2, 'n', 1), (21, 2, 'm', 1) ON CONFLICT (a) DO UPDATE SET a = 50;
---
INSERT 0 2

INSERT INTO t VALUES (22, 50, 'o', 1), (23, 51, 'p', 1) ON CONFLICT (a) DO UPDATE SET a = 51;
---
21000 ON CONFLICT DO UPDATE command cannot affect row a second time
hint: Ensure that no rows proposed for insertion within the same command have duplicate constrained values.

SELECT * FROM t;
---
id | a | b | c
2 | 50 | z | 20
3 | NULL | NULL | 3
4 | 4 | q | 1
9 | 77 | x | 3
12 | NULL | NULL | 3
13 | NULL | NULL | 3
21 | 2 | m | 1
SELECT 7

# An expression need not repeat the collations and the types of texts within that of an index.
CREATE TABLE spelled (t TEXT, v VARCHAR(10)); CREATE UNIQUE INDEX ON spelled (lower(t COLLATE "C")); CREATE UNIQUE INDEX ON spelled (coalesce(v, '')); INSERT INTO spelled VALUES ('a', NULL);
---
CREATE TABLE
CREATE INDEX
CREATE INDEX
INSERT 0 1

INSERT INTO spelled VALUES ('A', 'x') ON CONFLICT (lower(t)) DO NOTHING; INSERT INTO spelled VALUES ('b', '') ON CONFLICT (coalesce(v, ''::text)) DO NOTHING;
---
INSERT 0 0
INSERT 0 0

INSERT INTO spelled VALUES ('A', 'x') ON CONFLICT (upper(t)) DO NOTHING;
---
42P10 there is no unique or exclusion constraint matching the ON CONFLICT specification
