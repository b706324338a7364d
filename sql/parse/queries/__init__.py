"""Syntax of queries that sqlglot does not know."""
