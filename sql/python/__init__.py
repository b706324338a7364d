"""What a node and its worker processes for functions in Python share: the `messages` between them, and the `port` that starts workers.

A worker imports this package, so it imports little.

Not here: the node's side (`dsdb.sql.routines.python`), the worker's side (`dsdb.worker`).
"""
