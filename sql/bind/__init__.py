"""Binds parsed statements: resolves names, determines types and chooses functions.

It turns parse trees into the nodes of `dsdb.sql.ir`.  `statements` binds whole statements, `scalars` expressions, `queries` SELECT,
`writes` changes of rows, and `definitions` schema changes.
"""
