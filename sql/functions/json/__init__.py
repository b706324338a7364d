"""Functions and operators of JSON and JSONB.

Start with `operators`, which defines the most used ones.  Importing this package registers all overloads.
"""

from dsdb.sql.functions.json import building, constructors, operators, path_functions, queries, rows

__all__ = ["building", "constructors", "operators", "path_functions", "queries", "rows"]
