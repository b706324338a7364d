"""A wide, skewed table of events, two million at scale 1, and their visitors and pages.

Four in ten events belong to visitor 0, who stands for everybody who has not logged in, and a few pages get most views.  So an exchange by
one of these keys sends one node far more than its share.
"""

from pathlib import Path

from bench.tpcds.suite import Suite, write_tables

EVENTS = 2_000_000
EVENTS_PER_VISITOR, EVENTS_PER_PAGE = 5, 100
MEASURES, LABELS = 12, 8
"""Further columns of integers and of texts, which make the rows wide."""


def generate(scale: float, directory: Path) -> None:
    """Write the tables."""
    events = round(EVENTS * scale)
    visitors, pages = events // EVENTS_PER_VISITOR, events // EVENTS_PER_PAGE
    measures = ", ".join(f"draw(i, {100 + at}, {10 ** (1 + at % 5)}) AS measure_{at}" for at in range(MEASURES))
    labels = ", ".join(f"'label ' || draw(i, {200 + at}, {4 ** (1 + at)}) AS label_{at}" for at in range(LABELS))
    sources = {
        "events": f"""
            SELECT i AS id, TIMESTAMP '2024-01-01' + to_seconds(i * 7776000 // {events}) AS happened,
                CASE WHEN draw(i, 1, 10) < 4 THEN 0 ELSE draw(i, 2, {visitors}) END AS visitor,
                CAST(floor(pow({pages}, draw(i, 3, 10000) / 10000)) AS INTEGER) - 1 AS page,
                ['view', 'view', 'view', 'view', 'scroll', 'click', 'click', 'purchase'][1 + draw(i, 4, 8)] AS kind,
                draw(i, 5, 30000) AS duration_ms,
                CASE WHEN kind = 'purchase' THEN CAST(draw(i, 6, 50000) / 100 AS DECIMAL(9, 2)) END AS amount,
                'http://' || ['www.', ''][1 + draw(i, 7, 2)] || 'site' || draw(i, 8, 3000) || '.example/' || md5(i::text) AS referrer,
                {measures}, {labels}
            FROM range({events}) AS numbers(i)""",
        "visitors": f"""
            SELECT CAST(i AS INTEGER) AS id, 'country ' || draw(i, 9, 60) AS country, DATE '2020-01-01' + draw(i, 10, 1400) AS joined
            FROM range({visitors}) AS numbers(i)""",
        "pages": f"SELECT CAST(i AS INTEGER) AS id, 'section ' || draw(i, 11, 25) AS section FROM range({pages}) AS numbers(i)",
    }
    write_tables(sources, directory)


QUERIES = {
    "days": """SELECT CAST(happened AS date) AS day, kind, count(*), sum(amount), avg(duration_ms) FROM events
        GROUP BY 1, 2 ORDER BY 1, 2""",
    "top": "SELECT visitor, page, count(*) AS n, avg(duration_ms) FROM events GROUP BY visitor, page ORDER BY n DESC, 1, 2 LIMIT 20",
    "distinct": "SELECT kind, count(DISTINCT visitor), count(DISTINCT referrer) FROM events GROUP BY kind ORDER BY kind",
    "star": """SELECT country, section, count(*), sum(amount) FROM events e JOIN visitors v ON v.id = e.visitor
        JOIN pages p ON p.id = e.page WHERE joined < DATE '2023-06-01' OR v.id = 0 GROUP BY 1, 2 ORDER BY 3 DESC, 1, 2 LIMIT 50""",
    "outer": """SELECT country, count(*), count(e.id) FROM visitors v LEFT JOIN events e ON e.visitor = v.id AND kind = 'click'
        GROUP BY country ORDER BY country""",
    "anti": """SELECT count(*), sum(duration_ms) FROM events e WHERE kind = 'click'
        AND NOT EXISTS (SELECT 1 FROM events p WHERE p.kind = 'purchase' AND p.visitor = e.visitor AND p.page = e.page)""",
    "sessions": """SELECT count(*) FILTER (WHERE earlier IS NULL OR happened > earlier + INTERVAL '30' MINUTE), count(*)
        FROM (SELECT happened, lag(happened) OVER (PARTITION BY visitor ORDER BY id) AS earlier FROM events) AS steps""",
    "shared": """WITH totals AS (SELECT visitor, sum(duration_ms) AS total FROM events GROUP BY visitor)
        SELECT kind, count(*) FROM events JOIN totals USING (visitor) WHERE total > (SELECT 2 * avg(total) FROM totals)
        GROUP BY kind ORDER BY kind""",
    "except": """SELECT count(*) FROM (SELECT visitor, page FROM events WHERE kind = 'view'
        EXCEPT SELECT visitor, page FROM events WHERE kind = 'click') AS unclicked""",
    "wide": "SELECT * FROM events WHERE measure_0 = 3 ORDER BY duration_ms DESC, id LIMIT 100",
    "hosts": r"""SELECT regexp_replace(referrer, '^http://(?:www\.)?([a-z0-9.]+)/.*', '\1') AS host, count(*) AS n FROM events
        GROUP BY 1 ORDER BY n DESC, host LIMIT 20""",
}

SKEWED_EVENTS = Suite("skewed events", dict.fromkeys(("events", "visitors", "pages"), "id"), generate, lambda _: QUERIES)
