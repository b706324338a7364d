"""Binds parsed statements: resolves names, determines types and chooses functions.

Start with `bound`, which describes a bound tree.  `statements` binds whole statements, `scalars` expressions, `queries` SELECT, `writes`
changes of rows, and `definitions` schema changes.  `render` prints a bound tree as SQL for DuckDB.
"""
