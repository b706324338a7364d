"""Averages, quotients, deviations and a plain `numeric` column in all clauses, over two million rows at scale 1.

DuckDB computes these in doubles, and dsdb gives PostgreSQL's digits.  So no answer here depends on a tie that doubles may break wrongly.
"""

from pathlib import Path

from bench.tpcds.suite import Suite, write_tables

READINGS = 2_000_000
READINGS_PER_SENSOR, SITES = 5, 1_000


def generate(scale: float, directory: Path) -> None:
    """Write the table."""
    readings = round(READINGS * scale)
    source = f"""
        SELECT i AS id, draw(i, 1, {SITES}) AS site, draw(i, 2, {readings // READINGS_PER_SENSOR}) AS sensor,
            draw(i, 3, 10000) AS x, draw(i, 4, 10000) + 1 AS y,
            CAST(draw(i, 5, 1000000) / 100 AS DECIMAL(12, 2)) AS cost, CAST(draw(i, 6, 1000000) / 100 AS DECIMAL(12, 2)) AS price,
            'http://' || ['www.', ''][1 + draw(i, 7, 2)] || 'site' || draw(i, 8, 3000) || '.example/' || md5(i::text) AS url
        FROM range({readings}) AS numbers(i)"""
    write_tables({"readings": source}, directory)


_SCORES = """(SELECT id, (x - avg(x) OVER w) / stddev(x) OVER w AS z FROM readings WHERE site < 500
    WINDOW w AS (PARTITION BY site)) AS scores"""
_MEANS = "(SELECT sensor, avg(x) AS a, avg(y) AS b, sum(cost) / sum(y) AS unit FROM readings GROUP BY sensor) AS means"
QUERIES = {
    "scores": f"SELECT count(*), max(z) FROM {_SCORES} WHERE z > 1.5",
    "above": """SELECT count(*) FROM (SELECT x > 1.3 * avg(x) OVER (PARTITION BY site) + 0.001 AS is_high FROM readings) AS marked
        WHERE is_high""",
    "having": "SELECT count(*) FROM (SELECT sensor FROM readings GROUP BY sensor HAVING stddev(x) > 0.5001 * avg(y)) AS uneven",
    "limit": "SELECT id, avg(x) FROM readings GROUP BY id ORDER BY count(*), id LIMIT 10",
    "plain": "SELECT sum(price), max(price) FROM readings",
    "pattern": r"SELECT max(regexp_replace(url, '^http://(?:www\.)?([a-z0-9.]+)/.*', '\1')) FROM readings",
    "ties": "SELECT count(*) FROM (SELECT x, avg(x) OVER (PARTITION BY sensor) AS a FROM readings) AS marked WHERE x >= a",
    "top": "SELECT sensor, avg(x) - avg(y) / 7 AS lead FROM readings GROUP BY sensor ORDER BY lead DESC, sensor LIMIT 10",
    "extremes": f"SELECT min(unit), max(a - b) FROM {_MEANS}",
    "sums": f"SELECT sum(a), sum(round(100 * a / (a + b), 1)) > 0 FROM {_MEANS}",
    "ranks": f"SELECT max(place) FROM (SELECT rank() OVER (ORDER BY a) AS place FROM {_MEANS}) AS ranked",
    "joined": f"""SELECT count(*) FROM readings JOIN {_MEANS} USING (sensor)
        WHERE CASE WHEN a > 0 THEN abs(x - a) / a END > 0.100001""",
    "nested": "SELECT count(*) FROM readings r WHERE cost < (SELECT 0.200001 * avg(cost) FROM readings s WHERE s.sensor = r.sensor)",
    "shared": f"""WITH m AS (SELECT * FROM {_MEANS}) SELECT count(*) FROM m JOIN m AS n ON n.sensor = m.sensor + 1
        WHERE coalesce(m.unit / nullif(n.unit, 0), 0) > 1.100001""",
    "rows": "SELECT count(*) FROM readings WHERE cost / y > 1.5000001",
}
DESCRIPTIONS = {
    "scores": "`(x - avg(x) OVER w) / stddev(x) OVER w` for a million rows",
    "above": "`x > 1.3 * avg(x) OVER w + 0.001`, 1,000 partitions",
    "ties": "`x >= avg(x) OVER w`, 400,000 partitions",
    "having": "`HAVING stddev(x) > 0.5001 * avg(y)`, 400,000 groups",
    "limit": "`avg(x)` of two million groups, `ORDER BY count(*) LIMIT 10`",
    "top": "the first 10 of 400,000 groups by a difference of averages",
    "ranks": "`rank()` by 400,000 averages, which needs all their digits",
    "nested": "a comparison with the average of a correlated sub-query",
    "plain": "sum and maximum of a plain `numeric` column",
    "pattern": "`regexp_replace` with an optional group",
}

AVERAGES = Suite("averages", {"readings": "id"}, generate, lambda _: QUERIES, plain_columns=frozenset({"price"}), descriptions=DESCRIPTIONS)
