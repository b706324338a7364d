"""The functions and operators of pgvector.  Importing this package registers their overloads."""

from dsdb.sql.functions.vectors import arithmetic, bits, distances

__all__ = ["arithmetic", "bits", "distances"]
