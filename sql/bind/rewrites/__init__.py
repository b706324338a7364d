"""Clauses that the binder writes with other SQL, so that no executor knows them."""
