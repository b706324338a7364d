"""Aggregate and window functions.  Start with `general`.  Importing this package registers their overloads."""

from dsdb.sql.functions.aggregates import general, statistics

__all__ = ["general", "statistics"]
