SELECT #1 FROM 'f.csv' WHERE q > 1
SELECT f.t, f FROM 'f.csv'
SELECT read_csv.t FROM read_csv('f.csv')
SELECT (SELECT max(f.q) FROM 'f.csv') AS k FROM (SELECT 9 AS q) f
PIVOT 'f.csv' ON t USING sum(z)
UNPIVOT 'f.csv' ON z, q
SELECT column_name, column_type FROM (DESCRIBE 'f.csv')
SELECT column_name, "count" FROM (SUMMARIZE 'f.csv')
CREATE OR REPLACE TABLE made AS FROM 'f.csv'; INSERT INTO made BY NAME FROM 'f.csv' SELECT q; FROM made
SET VARIABLE most = (SELECT max(z) FROM 'f.csv'); SELECT getvariable('most')
FROM read_csv_auto('f.csv', sample_size = -1)
FROM read_csv(['f.csv', 'f.csv'])
FROM read_csv(['g.csv', 'f.csv'], union_by_name = true, filename = true)
FROM read_csv(['bare.csv', 'f.csv'], union_by_name = true, header = false, all_varchar = true)
FROM read_csv('f.csv', filename = 'Origin')
SELECT *, filename FROM '[fg].parquet' WHERE q < 2
SELECT filename, count(*) FROM read_csv(['f.csv', 'f.csv']) GROUP BY ALL
SELECT a.filename, a, #3 FROM 'f.csv' a NATURAL JOIN 'f.parquet'
FROM read_csv('f.csv', types = {'z': 'VARCHAR', Q: 'DOUBLE'})
FROM read_csv('f.csv', dtypes = ['VARCHAR', 'DECIMAL', 'FLOAT'])
FROM read_csv('f.csv', all_varchar = true)
FROM read_csv('f.csv', all_varchar = 1, types = {z: 'INTEGER'})
FROM read_csv('f.csv', names = ['First', 'second'])
SELECT b FROM read_csv('f.csv', delim = ',', header = true, columns = {'a': 'VARCHAR', 'b': 'DECIMAL(4,1)', 'c': 'TEXT'})
FROM read_csv('f.csv', columns = {a: 'VARCHAR', b: 'INT', c: 'BIGINT',})
FROM read_csv('f.csv', auto_detect = false, columns = {a: 'VARCHAR', b: 'VARCHAR', c: 'VARCHAR'})
FROM read_csv('f.csv', header = false)
FROM read_csv('bare.csv', columns = {d: 'DATE', w: 'VARCHAR', n: 'INTEGER'})
FROM read_csv('bare.csv', names = ['d'])
FROM read_csv('bare.csv', types = {column2: 'DOUBLE'})
FROM read_csv('bare.csv', all_varchar = true)
FROM 'bare.csv'
SELECT column1 FROM 'bare.csv' WHERE column2 > 1
FROM 'dates.csv'
FROM 'wide.csv'
FROM 'pandas.csv'
SELECT column0 FROM 'pandas.csv'
FROM 'twice.csv'
SELECT a_1 FROM 'twice.csv'
FROM read_csv('local.csv', sep = '|', nullstr = ['NA'], dateformat = '%d/%m/%Y', timestampformat = '%d/%m/%Y %H:%M')
FROM read_csv('faulty.csv', columns = {n: 'INT', w: 'VARCHAR'}, header = true, ignore_errors = true)
FROM parquet_scan('f.parquet')
FROM read_parquet(['g.parquet', 'f.parquet'], union_by_name = true, filename = true)
FROM read_parquet(['f.parquet', 'nested.parquet'], union_by_name = true) SELECT t, id
FROM 'parts/*/*/*.parquet'
FROM 'parts/year=2024/*/*.parquet'
FROM read_parquet('parts/*/*/*.parquet', hive_partitioning = false)
FROM read_parquet('parts/year=2024/*/*.parquet', hive_partitioning = true, filename = true) WHERE month = 2
FROM read_parquet('parts/*/*/*.parquet', hive_types = {'year': VARCHAR, 'month': DOUBLE}) WHERE year = '2024'
FROM read_csv('texts/*/*.csv', hive_partitioning = true, all_varchar = true, filename = true)
FROM read_csv('texts/*/*.csv', hive_types = {k: 'VARCHAR'})
FROM read_json_auto('nested.json') SELECT id
FROM read_ndjson_auto(['nested.json', 'nested.json'], filename = true) SELECT id, filename
FROM read_json('array.json', format = 'array')
FROM read_json('array.json', columns = {done: 'BOOLEAN', id: 'UBIGINT', absent: 'DATE', tags: 'VARCHAR[]'})
SELECT absent FROM read_json('array.json', columns = {id: 'INT', absent: 'DATE'})
SELECT *, filename FROM 'array.json'
SELECT o.x, o.X + 1, o['name'], (o).x, nested.o.x, o.place.lat FROM @
SELECT o.day + 1, year(o.day), o.place FROM @ WHERE o.x > 1
SELECT o.name, sum(o.x), median(o.place.lat) FROM @ GROUP BY ALL
SELECT o.* EXCLUDE (day) FROM @
SELECT id, unnest(o.place) FROM @
SELECT unnest(o, recursive := true) FROM @
SELECT id, unnest(tags), len(tags), tags[1], tags[-1:], 'a' IN tags, 'a' = ANY(tags), list_sort(tags) FROM @
SELECT id, unnest(items) FROM @
SELECT id, unnest(items, recursive := true) FROM @
SELECT id, item.k, item.v * 2 FROM @, unnest(items) AS u(item)
SELECT items[1].k, len(items), [item.v FOR item IN items], list_sum(list_transform(items, lambda i: i.v)) FROM @
SELECT unnest(grid, recursive := true) AS cell, grid[1][2], flatten(grid) FROM @
WITH w AS (FROM @) SELECT p.x FROM (SELECT o AS p FROM w UNION ALL SELECT o FROM w)
SELECT first(o ORDER BY id).x, coalesce(last(o ORDER BY id), first(o ORDER BY id)).name FROM @
SELECT o.x FROM @ ORDER BY o.x DESC LIMIT 1
SELECT items, grid, tags, o->>'name' FROM @
SELECT column_name, column_type FROM (DESCRIBE @)
SELECT m['a'], cardinality(m), s.ts + INTERVAL 1 DAY, s.price * 2, s.bytes, s.span, s.flags[1] FROM 'typed.parquet'
SELECT column_type FROM (DESCRIBE 'typed.parquet')
SELECT o.x, o.words[1] FROM dicts
SELECT o."at" AT TIME ZONE 'UTC', o."any", o.more FROM 'mixed.json'
SELECT tags || tags, concat(tags, tags), tags = ['b'] FROM @
FROM "f.csv"
SELECT (SELECT max(z) FROM read_csv('f.csv', header = true))
FROM read_json('user.json', columns = {userid: 'INT', n: 'INT'})
SELECT v.a, l[1].b AS b FROM read_parquet(['lower.parquet', 'upper.parquet'], union_by_name = true)
