"""Rewrites a bound query where the engine would otherwise give another result than PostgreSQL.

Start with `passes`, which lists the rewrites in their order.  Each leaves a query that does not need it unchanged.
"""
