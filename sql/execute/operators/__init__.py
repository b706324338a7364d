"""The row executor: runs a tree of operators (`dsdb.sql.plan.operators`) at the gateway, on batches of tuples.

Start with `run`, which has the protocol between operators, and `pipeline`, which writes them as Python source.
Each other module compiles one family of operators for `plans.compiler`.
"""
