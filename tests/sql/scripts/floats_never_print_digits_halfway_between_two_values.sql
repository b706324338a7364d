# 1e23 lies exactly between two doubles.  PostgreSQL prints more digits then.
SELECT x, CAST(x AS TEXT) AS cast_to_text, CAST(CAST(x AS TEXT) AS FLOAT8) = x AS is_same
FROM (VALUES (CAST('1e22' AS FLOAT8)), ('1e23'), ('-3.765836148748762e16'), ('1e300')) AS v (x) ORDER BY x;
---
x | cast_to_text | is_same
-3.7658361487487616e+16 | -3.7658361487487616e+16 | t
1e+22 | 1e+22 | t
9.999999999999999e+22 | 9.999999999999999e+22 | t
1e+300 | 1e+300 | t
SELECT 4

SELECT CAST('9e9' AS REAL) AS a, CAST('6.206227e7' AS REAL) AS b, CAST('1e10' AS REAL) AS c;
---
a | b | c
8.999999e+09 | 6.2062272e+07 | 1e+10
SELECT 1
