"""Builds the tree of operators for a bound query.

Start with `queries.plan_tree`, which chooses between the row executor and DuckDB.  `blocks` plans the clauses of one SELECT, with
`groups` and `results`; `joins` plans its FROM and WHERE, and `scans` one table.  `scope` has what they share.
"""
