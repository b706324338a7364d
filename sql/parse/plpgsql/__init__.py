"""Parses bodies in PL/pgSQL.

    text ─▶ tokens ─▶ statements, declarations ─▶ `syntax.Program`

The SQL in a body stays text, and no name is resolved.  `dsdb.sql.routines.plpgsql` does both.
"""
