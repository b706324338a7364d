CREATE TABLE users (id INT PRIMARY KEY, email TEXT, city TEXT, age INT, note TEXT);
---
CREATE TABLE

CREATE UNIQUE INDEX users_email ON users (email);
---
CREATE INDEX

CREATE INDEX users_city ON users (city, age);
---
CREATE INDEX

CREATE INDEX users_lower ON users (lower(note)) WHERE age > 30;
---
CREATE INDEX

INSERT INTO users SELECT n, 'e' || n, CASE WHEN n % 10 = 0 THEN 'Rome' ELSE 'Oslo' END, n % 50, 'N' || n FROM generate_series(1, 200) AS s(n);
---
INSERT 0 200

# A look-up finds the keys of the rows.

EXPLAIN SELECT city, count(note) FROM users WHERE email IN ('e7', 'e9', 'none') GROUP BY city;
---
QUERY PLAN
HashAggregate  (cost=18.60..18.60 rows=2)
  Group Key: city
  ->  Index Scan using users_email on users  (cost=9.00..18.00 rows=3)
        Index Cond: (email = ANY (ARRAY['e7'::text, 'e9'::text, 'none'::text]))
EXPLAIN

# An index that has all columns of the query is read in place of the table.

EXPLAIN SELECT age, count(*) FROM users WHERE city = 'Rome' AND age < 20 GROUP BY age;
---
QUERY PLAN
HashAggregate  (cost=10.00..10.00 rows=1)
  Group Key: age
  ->  Index Only Scan using users_city on users  (cost=8.00..9.67 rows=2)
        Index Cond: ((city = 'Rome'::text) AND (age < 20))
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

# The conditions contain that of the partial index, and its expression.

EXPLAIN SELECT count(email) FROM users WHERE lower(note) = 'n40' AND age > 30;
---
QUERY PLAN
Aggregate  (cost=10.70..10.70 rows=1)
  ->  Index Scan using users_lower on users  (cost=8.00..10.50 rows=1)
        Index Cond: (lower(note) = 'n40'::text)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

EXPLAIN (FORMAT JSON) SELECT count(email) FROM users WHERE email = 'e1' AND city = 'Rome';
---
QUERY PLAN
[
  {
    "stage": "gateway",
    "kind": "query",
    "sql": "SELECT count(email) FROM users WHERE email = 'e1' AND city = 'Rome'",
    "estimated_rows_given": 1,
    "lines": [
      "Aggregate  (cost=6.20..6.20 rows=1)",
      "  ->  Index Scan using users_email on users  (cost=3.00..6.00 rows=1)",
      "        Index Cond: (email = 'e1'::text)",
      "        Filter: (city = 'Rome'::text)"
    ],
    "Plan": {
      "Node Type": "Aggregate",
      "Strategy": "Plain",
      "Startup Cost": 6.2,
      "Total Cost": 6.2,
      "Plan Rows": 1,
      "Plans": [
        {
          "Node Type": "Index Scan",
          "Relation Name": "users",
          "Alias": "users",
          "Scan Direction": "Forward",
          "Index Name": "users_email",
          "Startup Cost": 3.0,
          "Total Cost": 6.0,
          "Plan Rows": 1,
          "Index Cond": "(email = 'e1'::text)",
          "Filter": "(city = 'Rome'::text)"
        }
      ]
    }
  },
  {
    "stage": "t1",
    "kind": "scan",
    "table": "users",
    "keys": "(email = 'e1'::text)",
    "sql": "SELECT * FROM users WHERE (city = 'Rome'::text)",
    "nodes": [
      {
        "node": 1,
        "ranges": 1
      }
    ],
    "columns": {
      "c1": "id",
      "c2": "email",
      "c3": "city",
      "c4": "age",
      "c5": "note"
    },
    "estimated_rows_read": 1,
    "estimated_rows_given": 1,
    "index": "users_email"
  }
]
EXPLAIN

# Statistics tell how many rows match.  DuckDB takes over if they are too many.

ANALYZE users;
---
ANALYZE

EXPLAIN SELECT count(note) FROM users WHERE city = 'Oslo';
---
QUERY PLAN
Aggregate  (cost=764.00..764.00 rows=1)
  ->  Index Scan using users_city on users  (cost=8.00..728.00 rows=180)
        Index Cond: (city = 'Oslo'::text)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

EXPLAIN SELECT count(note) FROM users WHERE city = 'Rome' AND email = 'e7';
---
QUERY PLAN
Aggregate  (cost=6.20..6.20 rows=1)
  ->  Index Scan using users_email on users  (cost=3.00..6.00 rows=1)
        Index Cond: (email = 'e7'::text)
        Filter: (city = 'Rome'::text)
EXPLAIN

# Few rows are read, locked and changed by key, without DuckDB.

EXPLAIN SELECT city FROM users WHERE email = 'e7' AND age = 7;
---
QUERY PLAN
Index Scan using users_email on users  (cost=3.00..6.00 rows=1)
  Index Cond: (email = 'e7'::text)
  Filter: (age = 7)
EXPLAIN

SELECT city FROM users WHERE email = 'e7' AND age = 7;
---
city
Oslo
SELECT 1

EXPLAIN SELECT * FROM users WHERE email = 'e7' FOR UPDATE;
---
QUERY PLAN
LockRows  (cost=3.00..6.00 rows=1)
  ->  Index Scan using users_email on users  (cost=3.00..6.00 rows=1)
        Index Cond: (email = 'e7'::text)
EXPLAIN

EXPLAIN UPDATE users SET note = 'x' WHERE email = 'e7';
---
QUERY PLAN
Update on users  (cost=3.00..6.00 rows=1)
  ->  Index Scan using users_email on users  (cost=3.00..6.00 rows=1)
        Index Cond: (email = 'e7'::text)
EXPLAIN

EXPLAIN DELETE FROM users WHERE city = 'Rome' AND age > 20;
---
QUERY PLAN
Delete on users  (cost=8.00..40.00 rows=8)
  ->  Index Scan using users_city on users  (cost=8.00..40.00 rows=8)
        Index Cond: ((city = 'Rome'::text) AND (age > 20))
        Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

# The smallest and the largest values are at the ends of an index, besides NULL.

INSERT INTO users VALUES (201, NULL, 'Rome', NULL, NULL), (202, NULL, NULL, 7, NULL);
---
INSERT 0 2

EXPLAIN SELECT max(age), min(age) FROM users WHERE city = 'Rome';
---
QUERY PLAN
Aggregate  (cost=18.40..18.40 rows=1)
  ->  Append  (cost=8.00..18.00 rows=2)
        ->  Limit  (cost=8.00..9.00 rows=1)
              ->  Index Only Scan Backward using users_city on users  (cost=8.00..28.00 rows=20)
                    Index Cond: ((city = 'Rome'::text) AND (age IS NOT NULL))
        ->  Limit  (cost=8.00..9.00 rows=1)
              ->  Index Only Scan using users_city on users  (cost=8.00..28.00 rows=20)
                    Index Cond: ((city = 'Rome'::text) AND (age IS NOT NULL))
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

SELECT max(age), min(age) FROM users WHERE city = 'Rome';
---
max | min
40 | 0
SELECT 1

SELECT max(email) FROM users;
---
max
e99
SELECT 1

SELECT max(age) FROM users WHERE city = 'Paris';
---
max
NULL
SELECT 1

EXPLAIN SELECT id FROM users WHERE city IS NULL ORDER BY age LIMIT 5;
---
QUERY PLAN
Limit  (cost=8.00..9.00 rows=1)
  ->  Index Only Scan using users_city on users  (cost=8.00..9.00 rows=1)
        Index Cond: (city IS NULL)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

SELECT id FROM users WHERE city IS NULL ORDER BY age LIMIT 5;
---
id
202
SELECT 1

SELECT id FROM users WHERE email IS NULL ORDER BY id;
---
id
201
202
SELECT 2

# Executors differ: the index decides between rows that tie.
SELECT id, city FROM users ORDER BY city DESC, age LIMIT 2;
---
id | city
202 | NULL
200 | Rome
SELECT 2

EXPLAIN SELECT id, city FROM users WHERE city IS NOT NULL ORDER BY city DESC NULLS LAST, age DESC LIMIT 2;
---
QUERY PLAN
Limit  (cost=8.00..10.00 rows=2)
  ->  Index Only Scan Backward using users_city on users  (cost=8.00..208.00 rows=200)
        Index Cond: (city IS NOT NULL)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

# Executors differ: the index decides between rows that tie.
SELECT id, city FROM users WHERE city IS NOT NULL ORDER BY city DESC NULLS LAST, age DESC LIMIT 2;
---
id | city
201 | Rome
190 | Rome
SELECT 2

# Indexes with the casts that pg_dump writes serve statements without them.  The condition of a partial index may be weaker than the query's.

CREATE TABLE mail (id INT PRIMARY KEY, status VARCHAR(9), address VARCHAR(50), size NUMERIC, sent DATE);
---
CREATE TABLE

CREATE INDEX mail_open ON mail USING btree (sent DESC) WHERE ((status)::text = ANY ((ARRAY['new'::character varying, 'open'::character varying])::text[]));
---
CREATE INDEX

CREATE UNIQUE INDEX mail_address ON mail USING btree (lower((address)::text)) WHERE (address IS NOT NULL);
---
CREATE INDEX

INSERT INTO mail VALUES (1, 'new', 'A', 1, '2024-01-01'), (2, 'old', 'b', 2, '2024-01-02'), (3, 'open', NULL, 3, '2024-01-03');
---
INSERT 0 3

EXPLAIN SELECT id FROM mail WHERE status = 'new' ORDER BY sent DESC LIMIT 5;
---
QUERY PLAN
Limit  (cost=8.00..408.00 rows=5)
  ->  Index Scan using mail_open on mail  (cost=8.00..408.00 rows=5)
        Filter: (status = 'new'::text)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

SELECT id FROM mail WHERE status = 'new' ORDER BY sent DESC LIMIT 5;
---
id
1
SELECT 1

EXPLAIN SELECT id FROM mail WHERE lower(address) = 'a';
---
QUERY PLAN
Index Only Scan using mail_address on mail  (cost=3.00..3.00 rows=1)
  Index Cond: (lower(address) = 'a'::text)
EXPLAIN

SELECT id FROM mail WHERE lower(address) = 'a';
---
id
1
SELECT 1

INSERT INTO mail VALUES (4, 'new', 'a') ON CONFLICT (lower(address)) WHERE address IS NOT NULL DO UPDATE SET size = 9 RETURNING id, size;
---
id | size
1 | 9
INSERT 0 1

# Statistics of expressions and partial indexes come from the sample of the table, also if the index is newer.

INSERT INTO users SELECT n, 'f' || n, 'Bern', n % 7, 'N' || n FROM generate_series(1001, 1900) AS s(n);
---
INSERT 0 900

ANALYZE users;
---
ANALYZE

CREATE INDEX users_initial ON users (left(city, 1));
---
CREATE INDEX

CREATE INDEX users_note ON users (upper(note));
---
CREATE INDEX

CREATE INDEX users_old ON users (city) WHERE age > 48;
---
CREATE INDEX

EXPLAIN SELECT count(email) FROM users WHERE left(city, 1) = 'B';
---
QUERY PLAN
Aggregate  (cost=1289.63..1289.63 rows=1)
  ->  Seq Scan on users  (cost=8.00..1110.00 rows=898)
        Filter: (left(city, 1) = 'B'::text)
        Unused Index users_old: the query's conditions do not imply its own: age > 48
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

EXPLAIN SELECT count(email) FROM users WHERE upper(note) = 'N1007';
---
QUERY PLAN
Aggregate  (cost=12.20..12.20 rows=1)
  ->  Index Scan using users_note on users  (cost=8.00..12.00 rows=1)
        Index Cond: (upper(note) = 'N1007'::text)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

EXPLAIN SELECT count(email) FROM users WHERE age > 48;
---
QUERY PLAN
Aggregate  (cost=24.80..24.80 rows=1)
  ->  Index Scan using users_old on users  (cost=8.00..24.00 rows=4)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

# The predicate of an index decides no condition that depends on a parameter, or on chance.
CREATE TABLE tasks (id int PRIMARY KEY, state text, queue text);
CREATE INDEX ON tasks (queue) WHERE state = 'new';
INSERT INTO tasks SELECT g, CASE WHEN g <= 60 THEN 'new' END, 'q' FROM generate_series(1, 600) g;
PREPARE next_tasks (text) AS
SELECT count(*) BETWEEN 1 AND 59 FROM tasks WHERE state = 'new' AND queue = 'q' AND ($1 IS NULL OR queue = $1) AND random() < 0.5;
EXECUTE next_tasks (NULL);
---
CREATE TABLE
CREATE INDEX
INSERT 0 600
PREPARE
?column?
t
SELECT 1
