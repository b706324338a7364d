"""Binds whole statements.

    text ─ text_cache ─▶ ParsedStatement ─ bound_statement ─▶ BoundStatement ─▶ `dsdb.sql.statements.planning`

`context.effects` classifies a statement before it is bound.  `context.binder` binds the parts of one statement for a session.
"""
