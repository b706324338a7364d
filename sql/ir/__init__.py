"""Bound queries: immutable, typed nodes that the binder makes, the planner rewrites, and both executors run.

Start with `scalars` and `relational`.  `rewriting` visits and changes trees, `properties` answers questions about them, and `evaluate`
computes scalars in Python.  Nothing here knows the parser.
"""
