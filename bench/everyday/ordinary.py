"""Ordinary statements on the skewed tables (`skewed`).  With the fitting index, each reads few rows at any size of the tables."""

import re
from datetime import timedelta
from decimal import Decimal

from bench.everyday.replay import Run, Statement
from bench.everyday.skewed import KINDS, Skewed

PREFIX = "skewed: "
LARGE_TENANT_RUNS = 20
"""The first runs of `%(any_tenant)s` are for the large tenant.  They are among those that warm up."""
_STEP = 7_919
"""A prime, so that its multiples reach every row before they repeat."""

STATEMENTS = {
    # Conditions
    "last hour": "SELECT id, at FROM events WHERE at > now() - interval '1 hour'",
    "range of zoned times": "SELECT id FROM events WHERE at >= %(at)s::timestamptz AND at < %(at)s::timestamptz + interval '20 minutes'",
    "range of dates": "SELECT id FROM users WHERE joined >= %(day)s::date AND joined < %(day)s::date + 1",
    "OR across columns": "SELECT id, status FROM events WHERE user_id = %(user)s OR ref = %(ref)s",
    "OR of three columns": "SELECT id FROM events WHERE id = %(event)s OR ref = %(ref)s OR assignee_id = %(manager)s",
    "OR of ANDs": "SELECT id FROM events WHERE (user_id = %(user)s AND status = 'done') OR (user_id = %(other)s AND status = 'open')",
    "OR of ranges": "SELECT id FROM events WHERE id BETWEEN %(event)s AND %(event)s + 9 OR id < 10",
    "boolean column": "SELECT id, ref FROM events WHERE todo",
    "IS TRUE, with a filter": "SELECT id FROM events WHERE todo IS TRUE AND kind = %(kind)s",
    "LIKE prefix": "SELECT id, ref FROM events WHERE ref LIKE %(prefix)s",
    "LIKE on an expression": "SELECT id FROM users WHERE lower(email) LIKE %(email_prefix)s",
    "rare status": "SELECT id, user_id FROM events WHERE status = %(rare)s",
    "rare status, large tenant": "SELECT id FROM events WHERE tenant_id = 1 AND status = %(rare)s",
    "common status, small tenant": "SELECT count(*), sum(amount) FROM events WHERE tenant_id = %(tenant)s AND status = 'done'",
    "NOT of a range": "SELECT id FROM events WHERE NOT (id < %(event)s OR id > %(event)s + 20)",
    "optional filter": "SELECT id FROM events WHERE (%(user)s::int IS NULL OR user_id = %(user)s)",
    "second column of an index": "SELECT id FROM events WHERE amount = %(amount)s",
    "list, then a range": "SELECT id FROM events WHERE kind IN (0, 2) AND amount BETWEEN %(amount)s AND %(amount)s + 5",
    "list of rows": "SELECT id FROM events WHERE (user_id, status) IN ((%(user)s, 'done'), (%(other)s, 'open'))",
    "array of keys": "SELECT id, status FROM events WHERE id = ANY(%(events)s)",
    "partial index": "SELECT id FROM events WHERE status = 'open' AND due = %(due)s",
    "IS NULL": "SELECT id FROM users WHERE manager_id IS NULL",
    "field of jsonb": "SELECT id FROM events WHERE data ->> 'order' = %(order)s",
    # Orders and pages
    "page by row comparison": "SELECT id, at FROM events WHERE (at, id) > (%(at)s, %(event)s) ORDER BY at, id LIMIT 20",
    "page backwards": "SELECT id, at FROM events WHERE (at, id) < (%(at)s, %(event)s) ORDER BY at DESC, id DESC LIMIT 20",
    "page by OR": "SELECT id FROM events WHERE at >= %(at)s AND (at > %(at)s OR id > %(event)s) ORDER BY at, id LIMIT 20",
    "page by offset": "SELECT id, ref FROM events ORDER BY at DESC LIMIT 20 OFFSET 1000",
    "newest of the large tenant": "SELECT id, ref FROM events WHERE tenant_id = %(large)s ORDER BY at DESC LIMIT 20",
    "newest of a rare status": "SELECT id FROM events WHERE status = %(rare)s ORDER BY at DESC LIMIT 10",
    "newest of a common status": "SELECT id FROM events WHERE status = %(common)s ORDER BY at DESC LIMIT 10",
    "order beyond the index": "SELECT id FROM events WHERE user_id >= %(user)s ORDER BY user_id, at LIMIT 20",
    "NULLS LAST": "SELECT id, score FROM users ORDER BY score DESC NULLS LAST, id LIMIT 20",
    "min and max": "SELECT min(at), max(at) FROM events WHERE tenant_id = %(large)s",
    # The large tenant's runs read a share of the table, and those that count read few rows.
    "large tenant, then small": "SELECT status, count(*), max(ref) FROM events WHERE tenant_id = %(any_tenant)s GROUP BY status",
    # Joins
    "LATERAL by a bound, 500 rows": """
        SELECT e.id, n.id FROM events e, LATERAL (SELECT id FROM events WHERE at >= e.at + interval '90 seconds' ORDER BY at LIMIT 1) n
        WHERE e.id BETWEEN %(event)s AND %(event)s + 499""",
    "LATERAL, newest of each": """
        SELECT t.id, e.id FROM tenants t, LATERAL (SELECT id FROM events WHERE tenant_id = t.id ORDER BY at DESC LIMIT 3) e
        WHERE t.id IN (1, 2, %(tenant)s)""",
    "parents with counts": """
        SELECT u.id, count(e.id) FROM users u LEFT JOIN events e ON e.user_id = u.id WHERE u.id >= %(user)s
        GROUP BY u.id ORDER BY u.id LIMIT 20""",
    "join from a rare status": "SELECT e.id, u.email FROM users u JOIN events e ON e.user_id = u.id WHERE e.status = %(rare)s",
    "join of four tables": """
        SELECT t.name, e.id, i.sku FROM items i JOIN events e ON e.id = i.event_id JOIN users u ON u.id = e.user_id
        JOIN tenants t ON t.id = u.tenant_id WHERE u.email = %(email)s""",
    "join, newest first": """
        SELECT e.id, u.email FROM events e JOIN users u ON u.id = e.user_id WHERE u.is_active ORDER BY e.at DESC LIMIT 20""",
    "outer join made inner": "SELECT u.id, e.id FROM users u LEFT JOIN events e ON e.user_id = u.id WHERE e.ref = %(ref)s",
    "join with an array": "SELECT e.id, e.ref FROM unnest(%(events)s::bigint[]) AS w(id) JOIN events e ON e.id = w.id",
    "join with groups": """
        SELECT u.email, s.n FROM users u JOIN (SELECT user_id, count(*) AS n FROM events GROUP BY user_id) s ON s.user_id = u.id
        WHERE u.id = %(user)s""",
    # Sub-queries
    "row IN a sub-query": """
        SELECT id FROM events
        WHERE (user_id, status) IN (SELECT user_id, status FROM events WHERE id BETWEEN %(event)s AND %(event)s + 2)""",
    "IN a sub-query": "SELECT id FROM events WHERE user_id IN (SELECT id FROM users WHERE manager_id = %(manager)s)",
    "EXISTS drives": "SELECT id FROM users u WHERE EXISTS (SELECT 1 FROM events e WHERE e.user_id = u.id AND e.status = %(rare)s)",
    "NOT EXISTS, first rows": """
        SELECT id FROM events e WHERE id > %(event)s AND NOT EXISTS (SELECT 1 FROM items WHERE event_id = e.id) ORDER BY id LIMIT 20""",
    "value of a sub-query": "SELECT id, ref FROM events WHERE at = (SELECT max(at) FROM events WHERE tenant_id = %(tenant)s)",
    "WITH as a view": "WITH done AS (SELECT * FROM events WHERE status = 'done') SELECT id FROM done WHERE user_id = %(user)s",
    "recursive WITH": """
        WITH RECURSIVE chain AS (
            SELECT id, manager_id FROM users WHERE id = %(user)s
            UNION ALL SELECT u.id, u.manager_id FROM users u JOIN chain c ON u.id = c.manager_id
        ) SELECT id FROM chain""",
    # Groups, windows, unions and views
    "first groups": "SELECT user_id, count(*) FROM events WHERE user_id >= %(user)s GROUP BY user_id ORDER BY user_id LIMIT 20",
    "first distinct values": "SELECT DISTINCT sku FROM items WHERE sku > %(sku)s ORDER BY sku LIMIT 10",
    "DISTINCT ON": "SELECT DISTINCT ON (user_id) user_id, id FROM events WHERE user_id >= %(user)s ORDER BY user_id, at DESC LIMIT 10",
    "window, first rows": "SELECT id, lag(at) OVER (ORDER BY id) FROM events WHERE id >= %(event)s ORDER BY id LIMIT 20",
    "view with a window": "SELECT id FROM ranked_events WHERE user_id = %(user)s AND n <= 3",
    "view with groups": "SELECT n, total FROM user_totals WHERE user_id = %(user)s",
    "view with an unused join": "SELECT id FROM assigned_events ORDER BY at DESC LIMIT 20",
    "UNION ALL view by key": "SELECT id FROM all_events WHERE ref = %(ref)s",
    "UNION ALL view, newest": "SELECT id, at FROM all_events WHERE at < %(at)s ORDER BY at DESC LIMIT 20",
    "UNION ALL view, joined": "SELECT e.id FROM users u JOIN all_events e ON e.user_id = u.id WHERE u.email = %(email)s",
    "UNION of two searches": "SELECT id FROM events WHERE user_id = %(user)s UNION SELECT id FROM events WHERE assignee_id = %(manager)s",
    # Writes
    "UPDATE with OR": "UPDATE events SET amount = amount + 1 WHERE id = %(event)s OR ref = %(ref)s",
    "UPDATE with FROM": "UPDATE events e SET amount = amount + 1 FROM users u WHERE u.id = e.user_id AND u.email = %(email)s",
    "UPDATE of the next job": """
        UPDATE events SET amount = amount + 1
        WHERE id = (SELECT id FROM events WHERE todo ORDER BY at LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id""",
    "DELETE with USING": "DELETE FROM items i USING events e WHERE e.id = i.event_id AND e.user_id = %(user)s",
    "DELETE of the oldest": "DELETE FROM old_events WHERE id IN (SELECT id FROM old_events ORDER BY at LIMIT 5)",
}
NAMES = [PREFIX + name for name in STATEMENTS]


def runs(name: str, data: Skewed, count: int) -> list[Run]:
    """Return some runs of a statement, each with other values."""
    sql = " ".join(STATEMENTS[name.removeprefix(PREFIX)].split())
    wanted = re.findall(r"%\((\w+)\)s", sql)
    return [[Statement(sql, {key: values[key] for key in wanted}, False)] for values in (_values(at, data) for at in range(count))]


def _values(run: int, data: Skewed) -> dict[str, object]:
    """Return the values of a run.  Its user and its tenant are small ones, also those of its event and the next two."""
    step = (run + 1) * _STEP
    event, user, tenant = step % (data.events // 10 - 60) * 10 + 4, step % (data.users - 30) + 2, step % (data.tenants - 1) + 2
    return {
        "event": event,
        "events": [(event + at * _STEP) % data.events + 1 for at in range(20)],
        "at": data.at(event),
        "ref": data.ref(event + 1),
        "prefix": f"{data.ref(event)[:6]}%",
        "order": f"o{event // 3}",
        "amount": Decimal(event) / 4,
        "kind": run % KINDS,
        "due": data.end.date() + timedelta(days=tenant),
        "day": data.end.date() - timedelta(days=user // 24),
        "rare": "failed",
        "common": "done",
        "user": user,
        "other": user + 7,
        "manager": user // 10 + 2,
        "email": data.email(user),
        "email_prefix": f"user{user}@%",
        "tenant": tenant,
        "large": 1,
        "any_tenant": 1 if run < LARGE_TENANT_RUNS else tenant,
        "sku": f"SKU-{step % data.skus}",
    }
