# A DECIMAL without precision can be infinite.  NaN is above all other values.

CREATE TABLE n (v DECIMAL PRIMARY KEY, w DECIMAL);
---
CREATE TABLE

INSERT INTO n VALUES ('inf', '-inf'), ('-Infinity', 2), ('NaN', 'Infinity'), (0, 'inf'), (-2.5, 'inf'), (3, '-inf');
---
INSERT 0 6

SELECT v, w, v + w, v - w, v * w, v / w, v % w, div(v, w), -v, abs(v), sign(v), round(v, 1), ceil(v), v < w FROM n ORDER BY v;
---
v | w | ?column? | ?column? | ?column? | ?column? | ?column? | div | ?column? | abs | sign | round | ceil | ?column?
-Infinity | 2 | -Infinity | -Infinity | -Infinity | -Infinity | NaN | -Infinity | Infinity | Infinity | -1 | -Infinity | -Infinity | t
-2.5 | Infinity | Infinity | -Infinity | -Infinity | 0 | -2.5 | 0 | 2.5 | 2.5 | -1 | -2.5 | -2 | t
0 | Infinity | Infinity | -Infinity | NaN | 0 | 0 | 0 | 0 | 0 | 0 | 0.0 | 0 | t
3 | -Infinity | -Infinity | Infinity | -Infinity | 0 | 3 | 0 | -3 | 3 | 1 | 3.0 | 3 | f
Infinity | -Infinity | NaN | Infinity | -Infinity | NaN | NaN | NaN | -Infinity | Infinity | 1 | Infinity | Infinity | f
NaN | Infinity | NaN | NaN | NaN | NaN | NaN | NaN | NaN | NaN | NaN | NaN | NaN | f
SELECT 6

SELECT v, v::float8, v::real, v::float8::numeric, exp(v), sqrt(abs(v)), power(abs(v) + 1, w), power(v, 3), to_json(v) FROM n WHERE v NOT BETWEEN -3 AND 3 ORDER BY v DESC;
---
42702 ORDER BY "v" is ambiguous

SELECT sum(v) FILTER (WHERE v >= 0 AND v <> 'NaN'), avg(v) FILTER (WHERE v < 0), sum(w), sum(DISTINCT w) FILTER (WHERE w > 0), min(v), max(w) FROM n;
---
sum | avg | sum | sum | min | max
Infinity | -Infinity | NaN | Infinity | -Infinity | Infinity
SELECT 1

SELECT 'inf'::numeric - 'inf', 1 / 'inf'::numeric, ln('inf'::numeric), log(2, 'inf'::numeric), -'NaN'::numeric;
---
?column? | ?column? | ln | log | ?column?
NaN | 0 | Infinity | Infinity | NaN
SELECT 1

# Executors differ: the error has other words in DuckDB.
SELECT w::numeric(10,2) FROM n;
---
22003 numeric field overflow
detail: A field of type numeric(10,2) cannot hold an infinite value.

SELECT w::int FROM n;
---
0A000 cannot convert infinity to integer

# A number that is too small for a float is an error, not 0.

SELECT '1e-60'::real;
---
22003 "1e-60" is out of range for type real

SELECT (v::float8 * 1e-60)::real FROM n WHERE v BETWEEN 1 AND 4;
---
22003 "2.9999999999999996e-60" is out of range for type real

SELECT (v * 1e-400)::float8 FROM n WHERE v BETWEEN 1 AND 4;
---
22003 value out of range: underflow

SELECT (v * 1e-40)::real, (v::float8 * 1e-40)::real FROM n WHERE v BETWEEN 0 AND 4 ORDER BY v;
---
float4 | float4
0 | 0
3e-40 | 3e-40
SELECT 2
