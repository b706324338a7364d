"""Queries with sorted sub-queries that run for each outer row.  Their tables have NULLs and many equal values."""

_BEFORE = "SELECT b.id, b.ts, b.x FROM moments@@ b WHERE b.ts < a.ts ORDER BY b.ts DESC, b.id LIMIT 1"
_NEXT = "SELECT * FROM numbers@@ b WHERE b.id > a.i ORDER BY b.id LIMIT 1"

AS_OF = (
    *[
        f"SELECT a.id, s.v FROM moments@@ a {side} JOIN LATERAL "
        f"(SELECT b.{name} AS v FROM moments@@ b WHERE {bound} ORDER BY b.{name} {direction} LIMIT 1) s ON true"
        for side, name, bound, direction in (
            ("", "ts", "b.ts < a.ts", "DESC"),
            ("LEFT", "tz", "b.tz <= a.tz", "DESC NULLS LAST"),
            ("", "x", "a.x < b.x", "NULLS FIRST"),
            ("LEFT", "dt", "b.dt >= a.dt AND b.id % 2 = 0", ""),
            ("LEFT", "tm", "b.tm > a.tm AND b.i = a.i AND a.x = b.x", ""),
        )
    ],
    f"SELECT a.id, s.* FROM blobs@@ a, LATERAL ({_NEXT}) s",
    f"SELECT a.id, sum(s.d), avg(s.n) FROM blobs@@ a, LATERAL ({_NEXT}) s GROUP BY a.id",
    f"SELECT * FROM (SELECT a.i, avg(s.n) AS v FROM blobs@@ a, LATERAL ({_NEXT}) s GROUP BY a.i) q WHERE v > 0",
    f"SELECT a.id, count(*) OVER (PARTITION BY s.b), s.n / 3 > 1 FROM blobs@@ a, LATERAL ({_NEXT}) s",
    f"SELECT a.id, s.id FROM moments@@ a, LATERAL ({_BEFORE}) s WHERE s.id > 2 AND s.ts < '2020-01-02'",
    f"SELECT a.id, s.id FROM moments@@ a, LATERAL ({_BEFORE}) s WHERE s.id < a.id AND s.ts > '1980-01-01' AND a.ts < '2021-01-01'",
    f"SELECT a.id, s.id FROM moments@@ a JOIN LATERAL ({_BEFORE}) s ON s.id < a.id",
    f"SELECT a.id, s.id FROM blobs@@ a LEFT JOIN LATERAL ({_NEXT}) s ON true WHERE s.x IS NULL",
    f"SELECT a.id, s.id FROM blobs@@ a LEFT JOIN LATERAL ({_NEXT}) s ON true WHERE s.id = 3 OR s.l > 0",
    f"SELECT a.id, c.id FROM blobs@@ a, LATERAL ({_NEXT}) s JOIN moments@@ c ON c.id = s.id WHERE c.id > 2 AND c.i < 3",
    f"SELECT a.id, c.id, s.id FROM blobs@@ a CROSS JOIN LATERAL ({_NEXT}) s RIGHT JOIN moments@@ c ON c.id = s.id",
    f"SELECT s.id, t.id FROM blobs@@ a, LATERAL ({_NEXT}) s, LATERAL ({_NEXT.replace('a.i', 's.id')}) t ORDER BY 1, 2 LIMIT 9",
    "SELECT id, (SELECT b.d FROM numbers@@ b WHERE b.l <= a.i AND b.s = a.i ORDER BY b.s, b.l DESC, b.id DESC LIMIT 1) FROM blobs@@ a",
    "SELECT count(*) FROM blobs@@ a WHERE (SELECT b.x FROM numbers@@ b WHERE b.id < a.id ORDER BY b.id DESC LIMIT 1) < a.x OR a.i = 1",
    "SELECT max((SELECT b.id FROM numbers@@ b WHERE b.id < a.i ORDER BY b.id DESC LIMIT 1)) FROM blobs@@ a",
)
"""DuckDB runs these as ASOF joins."""

OTHERS = (
    f"SELECT a.id, s.id FROM moments@@ a LEFT JOIN LATERAL ({_BEFORE}) s ON s.id < a.id",
    f"SELECT a.id, s.id FROM blobs@@ a, LATERAL ({_NEXT.replace('LIMIT 1', 'LIMIT 2')}) s",
    f"SELECT a.id, s.id FROM blobs@@ a, LATERAL ({_NEXT} OFFSET 1) s",
    f"SELECT a.id, s.id FROM blobs@@ a, LATERAL ({_NEXT.replace('LIMIT', 'DESC LIMIT')}) s",
    f"SELECT a.id, s.id FROM blobs@@ a, LATERAL ({_NEXT.replace('ORDER', 'AND b.x <> a.x ORDER')}) s",
    "SELECT a.id, s.d + 0.0 > 1 FROM numbers@@ a, LATERAL (SELECT b.d FROM numbers@@ b WHERE b.d > a.d ORDER BY b.d LIMIT 1) s",
    "SELECT i, (SELECT b.id FROM numbers@@ b WHERE b.id < a.i ORDER BY b.id DESC LIMIT 1) FROM blobs@@ a GROUP BY i",
    "SELECT a.id, s.x FROM blobs@@ a, LATERAL (SELECT * FROM numbers@@ b WHERE b.id = a.i ORDER BY b.x LIMIT 3) s WHERE s.i > 0",
    "SELECT a.id, s.x FROM blobs@@ a, LATERAL (SELECT * FROM numbers@@ b WHERE b.id = a.i ORDER BY b.x LIMIT 0) s",
    "SELECT a.id, s.id FROM blobs@@ a, LATERAL (SELECT * FROM numbers@@ b WHERE b.i = a.i ORDER BY b.x) s ORDER BY 1, 2 LIMIT 20",
    "SELECT a.id, s.n FROM blobs@@ a, LATERAL "
    "(SELECT rank() OVER (PARTITION BY b.i, b.b ORDER BY b.id) AS n FROM numbers@@ b WHERE b.i = a.i ORDER BY b.i, b.id LIMIT 3) s",
    "SELECT count(*), sum(s.n) FROM blobs@@ a, LATERAL (SELECT * FROM numbers@@ b WHERE b.i = a.i ORDER BY b.x) s",
    "SELECT a.id, s.c FROM blobs@@ a, LATERAL (SELECT i, count(*) AS c FROM numbers@@ b WHERE b.i = a.i GROUP BY i) s WHERE s.i <> 1",
    "SELECT a.id, s.id FROM blobs@@ a, LATERAL (SELECT * FROM numbers@@ b WHERE b.i = a.i AND b.i >= 0 ORDER BY b.id LIMIT 2) s "
    "WHERE s.i IN (SELECT i FROM moments@@)",
)
