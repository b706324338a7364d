# What Grafana, Metabase and pgAdmin ask besides psql's and JDBC's questions.

CREATE SCHEMA shop; CREATE TABLE shop.orders (id INT PRIMARY KEY, total FLOAT8); CREATE INDEX orders_total ON shop.orders (total);
---
CREATE SCHEMA
CREATE TABLE
CREATE INDEX

SELECT column_name FROM information_schema.columns WHERE quote_ident(table_schema) = (parse_ident('shop.orders'))[1] AND quote_ident(table_name) = (parse_ident('shop.orders'))[2];
---
column_name
id
total
SELECT 2

SELECT parse_ident(' "A b" . c '), parse_ident('é.Ä$1'), parse_ident('a b', false), parse_ident(NULL);
---
parse_ident | parse_ident | parse_ident | parse_ident
{"A b",c} | {é,Ä$1} | {a} | NULL
SELECT 1

SELECT parse_ident('a.');
---
22023 string is not a valid identifier: "a."

SELECT parse_ident('a b');
---
22023 string is not a valid identifier: "a b"

SELECT parse_ident('""');
---
22023 string is not a valid identifier: """"

# Names of functions can be quoted.

SELECT "pg_catalog"."pg_get_indexdef"("i"."indexrelid", 1, FALSE), "upper"('a'), "left"('abc', 2), "count"(*) OVER () FROM "pg_index" AS "i" WHERE "pg_catalog"."pg_get_expr"("i"."indpred", "i"."indrelid") IS NULL AND "i"."indrelid" = 'shop.orders'::regclass ORDER BY 1;
---
pg_get_indexdef | upper | left | count
id | A | ab | 2
total | A | ab | 2
SELECT 2

SELECT "ABS"(1);
---
42883 function ABS(integer) does not exist

WITH "max" ("sum") AS (VALUES (1)) SELECT "sum" FROM "max";
---
sum
1
SELECT 1

# The owner has all rights.

SELECT acldefault('r', 10::oid), acldefault('f', 10::oid);
---
acldefault | acldefault
{root=arwdDxt/root} | {=X/root,root=X/root}
SELECT 1

SELECT a.grantee::regrole, a.privilege_type, a.is_grantable FROM pg_class c CROSS JOIN LATERAL aclexplode(COALESCE(relacl, acldefault('s', c.relowner))) a WHERE relname = 'orders';
---
grantee | privilege_type | is_grantable
root | SELECT | f
root | UPDATE | f
root | USAGE | f
SELECT 3

SELECT (d).grantee, (d).privilege_type, (d).is_grantable FROM (SELECT aclexplode('{=r*w/root,root=U/root}'::text[]) AS d) a;
---
grantee | privilege_type | is_grantable
0 | SELECT | t
0 | UPDATE | f
10 | USAGE | f
SELECT 3

SELECT (aclexplode(relacl)).* FROM pg_class WHERE relname = 'orders';
---
grantor | grantee | privilege_type | is_grantable
SELECT 0

SELECT * FROM aclexplode('{nobody}'::text[]);
---
22P02 invalid access control list item: "nobody"

SELECT pid FROM pg_stat_gssapi;
---
pid
100005
SELECT 1

SELECT aggkind, count(*) > 10 AS many FROM pg_aggregate a JOIN pg_proc p ON p.oid = a.aggfnoid GROUP BY 1 ORDER BY 1;
---
aggkind | many
n | t
o | f
SELECT 2

SELECT relname, idx_blks_hit FROM pg_statio_all_tables;
---
relname | idx_blks_hit
orders | NULL
SELECT 1

SELECT pg_is_wal_replay_paused(), pg_blocking_pids(1);
---
pg_is_wal_replay_paused | pg_blocking_pids
f | {}
SELECT 1

# A sample has each row by chance.

INSERT INTO shop.orders SELECT g, g FROM generate_series(1, 1000) g;
---
INSERT 0 1000

SELECT count(*) BETWEEN 100 AND 500 AS some, count(*) = count(DISTINCT id) AS once FROM shop.orders AS o TABLESAMPLE SYSTEM (30);
---
some | once
t | t
SELECT 1

SELECT count(*) FROM shop.orders TABLESAMPLE BERNOULLI (100);
---
count
1000
SELECT 1

SELECT count(*) FROM shop.orders TABLESAMPLE BERNOULLI (101);
---
2202H sample percentage must be between 0 and 100

SELECT count(*) FROM shop.orders TABLESAMPLE SYSTEM (10) REPEATABLE (5);
---
count
111
SELECT 1

EXPLAIN (FORMAT HTML) SELECT 1;
---
0A000 EXPLAIN has the formats TEXT, JSON, XML and YAML, not HTML

EXPLAIN (FORMAT JSON, ANALYZE OFF, VERBOSE, COSTS 1, BUFFERS OFF, TIMING OFF, SUMMARY OFF, SETTINGS OFF, WAL OFF) VALUES (1);
---
QUERY PLAN
[
  {
    "stage": "gateway",
    "kind": "query",
    "sql": "VALUES (1)",
    "estimated_rows_given": 1,
    "lines": [
      "Result  (cost=0.00..0.00 rows=1)"
    ],
    "Plan": {
      "Node Type": "Result",
      "Startup Cost": 0.0,
      "Total Cost": 0.0,
      "Plan Rows": 1
    }
  }
]
EXPLAIN

EXPLAIN (BUFFERS) SELECT 1;
---
QUERY PLAN
Result  (cost=0.00..0.00 rows=1)
EXPLAIN

# The ODBC driver puts each join in parentheses.

SELECT count(*) FROM (((shop.orders a JOIN shop.orders b ON a.id = b.id) JOIN shop.orders c ON c.id = a.id) LEFT JOIN shop.orders d ON d.id = 1) JOIN (VALUES (1)) e ON true;
---
count
1000
SELECT 1

SELECT x.a, x.b FROM (((SELECT 1 AS a) p CROSS JOIN (SELECT 2 AS b) q)) x;
---
a | b
1 | 2
SELECT 1

# pgcli asks for these.

SELECT 'trigger'::regtype, 'event_trigger'::regtype::oid;
---
regtype | oid
trigger | 3838
SELECT 1

SELECT a.id, (SELECT max(b.id) FROM shop.orders b WHERE b.id <= a.id) AS greatest, NULL AS nothing FROM shop.orders a ORDER BY a.total LIMIT 1;
---
id | greatest | nothing
1 | 1 | NULL
SELECT 1

SELECT regexp_split_to_table('a b  c', '\s+');
---
regexp_split_to_table
a
b
c
SELECT 3

SELECT * FROM string_to_table('a,b,,c', ',', '') AS t (x);
---
x
a
b
NULL
c
SELECT 4

# SQLAlchemy finds the labels of an enum by its name, which needs the schema unless search_path has it.

CREATE TYPE shop.mood AS ENUM ('a'); CREATE TYPE size AS ENUM ('b');
---
CREATE TYPE
CREATE TYPE

SELECT typname, pg_type_is_visible(oid) FROM pg_type WHERE typname IN ('mood', 'size', 'text') ORDER BY 1;
---
typname | pg_type_is_visible
mood | f
size | t
text | t
SELECT 3

# What psql 18 asks for \l+ and \dx.

SELECT pg_has_role('pg_read_all_stats', 'USAGE'), count(*) FROM pg_extension e LEFT JOIN pg_available_extensions() ae(name, default_version, comment) ON ae.name = e.extname;
---
pg_has_role | count
t | 1
SELECT 1

# Vectors are written with blanks, and roles of policies without quotes of their own.

CREATE TABLE pairs (a INT, b INT, PRIMARY KEY (a, b)); CREATE ROLE "Bob B"; CREATE POLICY p ON pairs TO "Bob B" USING (true);
---
CREATE TABLE
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE POLICY

SELECT indkey::text, indoption::text, roles FROM pg_index, pg_policies WHERE indrelid = 'pairs'::regclass;
---
indkey | indoption | roles
1 2 | 0 0 | {"Bob B"}
SELECT 1

# ADBC tells types apart by the names of their functions.

SELECT typname, typreceive::text FROM pg_type WHERE typname IN ('text', 'citext', 'timetz', 'vector', 'halfvec') ORDER BY oid;
---
typname | typreceive
text | textrecv
timetz | timetz_recv
vector | vector_recv
halfvec | halfvec_recv
citext | citextrecv
SELECT 5
