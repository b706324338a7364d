CREATE ROLE ann LOGIN; CREATE TABLE t (id int PRIMARY KEY, a int); CREATE INDEX i ON t (a); CREATE INDEX p ON t (a) WHERE a > 0; CREATE VIEW v AS TABLE t;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE TABLE
CREATE INDEX
CREATE INDEX
CREATE VIEW

CLUSTER t;
---
42704 there is no previously clustered index for table "t"

CLUSTER t USING i;
---
CLUSTER

CLUSTER VERBOSE t; SELECT indexrelid::regclass FROM pg_index WHERE indisclustered;
---
CLUSTER
indexrelid
i
SELECT 1

BEGIN; CLUSTER t_pkey ON public.t; COMMIT; SELECT indexrelid::regclass FROM pg_index WHERE indisclustered;
---
BEGIN
CLUSTER
COMMIT
indexrelid
t_pkey
SELECT 1

CLUSTER;
---
CLUSTER

CLUSTER (VERBOSE off) t USING p;
---
0A000 cannot cluster on partial index "p"

CLUSTER t USING nothing;
---
42704 index "nothing" for table "t" does not exist

CLUSTER v;
---
42809 "v" is not a table or materialized view

-- session ann
CLUSTER t;
---
42501 must be owner of table t
