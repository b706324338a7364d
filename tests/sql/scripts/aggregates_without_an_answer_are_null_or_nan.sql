# Statistics of constant, infinite and very large values.

CREATE TABLE m (id INT PRIMARY KEY, g INT, x FLOAT8, y FLOAT8, big BIGINT, price DECIMAL(18,2), note TEXT);
---
CREATE TABLE

INSERT INTO m VALUES (1, 1, 1, 0, 9007199254740992, 9007199254740992.01, 'x'), (2, 1, 1, 4, 9007199254740993, 9007199254740992.02, 'y'), (3, 2, 1, 5, -9223372036854775808, 1, NULL), (4, 2, 3, 5, -9223372036854775806, NULL, NULL), (5, 3, 'NaN', 1, 7, 2, NULL), (6, 4, 'Infinity', 1, NULL, 2, NULL), (7, 4, 2, 3, NULL, 4, NULL);
---
INSERT 0 7

SELECT g, corr(y, x), regr_slope(y, x), regr_intercept(y, x), regr_r2(y, x), regr_sxx(y, x), regr_syy(y, x), covar_pop(y, x), covar_samp(y, x), regr_avgx(y, x) FROM m GROUP BY g ORDER BY g;
---
g | corr | regr_slope | regr_intercept | regr_r2 | regr_sxx | regr_syy | covar_pop | covar_samp | regr_avgx
1 | NULL | NULL | NULL | NULL | 0 | 8 | 0 | 0 | 1
2 | NULL | 0 | 5 | 1 | 2 | 0 | 0 | 0 | 2
3 | NULL | NaN | NaN | 1 | NaN | 0 | NaN | NULL | NaN
4 | NaN | NaN | NaN | NaN | NaN | 2 | NaN | NaN | Infinity
SELECT 4

SELECT g, var_pop(x), var_samp(x), stddev_pop(x), stddev(x) FROM m GROUP BY g ORDER BY g;
---
g | var_pop | var_samp | stddev_pop | stddev
1 | 0 | 0 | 0 | 0
2 | 1 | 2 | 1 | 1.4142135623730951
3 | NaN | NULL | NaN | NULL
4 | NaN | NaN | NaN | NaN
SELECT 4

SELECT g, var_samp(big)::float8, stddev_pop(big)::float8, variance(price)::float8, var_pop(id) FILTER (WHERE id > 1)::float8 FROM m GROUP BY g ORDER BY g;
---
g | var_samp | stddev_pop | variance | var_pop
1 | 0.5 | 0.5 | 5e-05 | 0
2 | 2 | 1 | NULL | 0.25
3 | NULL | 0 | NULL | 0
4 | NULL | NULL | 2 | 0.25
SELECT 4

SELECT id, (var_pop(big) OVER (PARTITION BY g ORDER BY id))::float8, var_pop(x) OVER (ORDER BY id ROWS 1 PRECEDING) FROM m ORDER BY id;
---
id | var_pop | var_pop
1 | 0 | 0
2 | 0.25 | 0
3 | 0 | 0
4 | 1 | 1
5 | 0 | NaN
6 | NULL | NaN
7 | NULL | NaN
SELECT 7

SELECT var_pop('NaN'::float8), stddev_pop('Infinity'::float8), corr(1, 2), regr_r2(x, y) FROM m WHERE false;
---
var_pop | stddev_pop | corr | regr_r2
NULL | NULL | NULL | NULL
SELECT 1

# A separator that is NULL is empty.

SELECT string_agg(note, NULL ORDER BY id), string_agg(note::bytea, NULL ORDER BY id) FROM m;
---
string_agg | string_agg
xy | \x7879
SELECT 1

# DISTINCT returns the values themselves, also where equal ones have different texts.

CREATE TABLE kept (id INT PRIMARY KEY, d DECIMAL, j JSONB, span INTERVAL);
---
CREATE TABLE

INSERT INTO kept VALUES (1, 10.50, '[1]', '1 day'), (2, 9, '"a"', '1 day'), (3, 10.50, '[1]', '4 days'), (4, NULL, NULL, NULL);
---
INSERT 0 4

SELECT array_agg(DISTINCT d), array_agg(DISTINCT j ORDER BY j DESC), array_agg(DISTINCT d) FILTER (WHERE false), min(DISTINCT d), max(DISTINCT d), sum(DISTINCT d), avg(DISTINCT d), count(DISTINCT j) FROM kept;
---
array_agg | array_agg | array_agg | min | max | sum | avg | count
{9,10.50,NULL} | {NULL,[1],"\"a\""} | NULL | 9 | 10.50 | 19.50 | 9.7500000000000000 | 2
SELECT 1

SELECT to_char(price, '999.99'), time '23:00' + '2 hours' FROM m WHERE id > 5 ORDER BY id;
---
to_char | ?column?
   2.00 | 01:00:00
   4.00 | 01:00:00
SELECT 2
