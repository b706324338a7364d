"""Binds the definitions of tables, constraints, indexes, views, policies and sequences, and prints them again (`deparse`).

A definition gives descriptors.  `dsdb.sql.ddl` gives them ids, stores them in the catalogue, and does the work on rows.
"""
