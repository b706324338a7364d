CREATE ROLE ann LOGIN; CREATE SCHEMA s; CREATE TABLE t (a int, b int, c text, j json); INSERT INTO t VALUES (1, 2, 'x');
   CREATE FUNCTION f(int) RETURNS int IMMUTABLE RETURN $1;
   CREATE VIEW shown AS SELECT pg_get_statisticsobjdef(oid), stxkeys, stxkind, stxstattarget, obj_description(oid, 'pg_statistic_ext'),
   pg_get_statisticsobjdef_expressions(oid) FROM pg_statistic_ext ORDER BY stxname;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE SCHEMA
CREATE TABLE
INSERT 0 1
CREATE FUNCTION
CREATE VIEW

CREATE STATISTICS one (mcv, ndistinct) ON b, a FROM t;
---
CREATE STATISTICS

CREATE STATISTICS s.two ON lower(c), (a + b * 2), b FROM t; CREATE STATISTICS three ON (f(a)) FROM t;
---
CRASH ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/tmp/w/objects/dsdb/sql/ir/rewriting.py", line 222, in columns_in
    return {node.name: node for tree in trees for node in nodes_in(tree) if type(node) is ColumnRef}
           ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/tmp/w/objects/dsdb/sql/ir/rewriting.py", line 222, in <dictcomp>
    return {node.name: node for tree in trees for node in nodes_in(tree) if type(node) is ColumnRef}
                                                          ^^^^^^^^^^^^^^
  File "/tmp/w/objects/dsdb/sql/ir/rewriting.py", line 51, in nodes_in
    for relation in relations_in(tree):
                    ^^^^^^^^^^^^^^^^^^
  File "/tmp/w/objects/dsdb/sql/ir/rewriting.py", line 36, in relations_in
    nodes += node.children
             ^^^^^^^^^^^^^
AttributeError: 'str' object has no attribute 'children'


CREATE STATISTICS IF NOT EXISTS one ON a, c FROM t;
---
notice: 42710 statistics object "one" already exists, skipping
CREATE STATISTICS

ALTER STATISTICS one SET STATISTICS 50; COMMENT ON STATISTICS one IS 'pairs'; ALTER STATISTICS one OWNER TO ann;
   ALTER STATISTICS s.two RENAME TO second; ALTER STATISTICS s.second SET SCHEMA public; ALTER STATISTICS IF EXISTS no SET STATISTICS 1;
---
42704 statistics object "s.two" does not exist

# They follow their columns.
ALTER TABLE t RENAME a TO x;
---
ALTER TABLE

ALTER TABLE t ALTER b TYPE numeric;
---
ALTER TABLE

ALTER TABLE t ALTER c TYPE int USING 1;
---
ALTER TABLE

CREATE TABLE u (z int, LIKE t INCLUDING ALL); TABLE shown;
---
CREATE TABLE
pg_get_statisticsobjdef | stxkeys | stxkind | stxstattarget | obj_description | pg_get_statisticsobjdef_expressions
CREATE STATISTICS public.one (ndistinct, mcv) ON x, b FROM t | 1 2 | {d,m} | 50 | pairs | NULL
CREATE STATISTICS public.u_x_b_stat (ndistinct, mcv) ON x, b FROM u | 2 3 | {d,m} | -1 | pairs | NULL
SELECT 2

DROP TABLE u; DROP FUNCTION f;
---
DROP TABLE
DROP FUNCTION

DROP TABLE IF EXISTS u;
---
notice: 00000 table "u" does not exist, skipping
DROP TABLE

ALTER TABLE t DROP c;
---
ALTER TABLE

DROP FUNCTION f CASCADE; TABLE shown;
---
42883 could not find a function named "f"

CREATE STATISTICS one ON x, b FROM t;
---
42710 statistics object "one" already exists

CREATE STATISTICS bad ON x FROM t;
---
42P17 extended statistics require at least 2 columns

CREATE STATISTICS bad ON x, x FROM t;
---
42701 duplicate column name in statistics definition

CREATE STATISTICS bad ON x, nothing FROM t;
---
42703 column "nothing" does not exist

CREATE STATISTICS bad ON x, ctid FROM t;
---
42703 column "ctid" does not exist

CREATE STATISTICS bad ON x, j FROM t;
---
0A000 type json cannot be used in statistics because it has no default btree operator class

CREATE STATISTICS bad (best) ON x, b FROM t;
---
42601 unrecognized statistics kind "best"

CREATE STATISTICS bad ON stxkeys, stxkind FROM shown;
---
42809 cannot define statistics for relation "shown"
detail: It is a view.

-- session ann
CREATE STATISTICS bad ON x, b FROM t;
---
42501 must be owner of table t

-- session ann
DROP STATISTICS one;
---
DROP STATISTICS

DROP STATISTICS one;
---
42704 statistics object "one" does not exist
