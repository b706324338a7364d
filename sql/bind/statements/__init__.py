"""Binds whole statements.

    text ─ text_cache ─▶ ParsedStatement ─ bound_statement ─▶ BoundStatement ─▶ `dsdb.sql.statements.planning`

`effects` tells what a statement will do before it is bound.  `binder` binds the parts of one statement for a session.
"""
