"""PL/pgSQL: compiles a parsed body to Python functions, which run its SQL through a `Frame`.

    Program ─▶ compile, once ─▶ a `Step` for each statement ─▶ a function for each piece (`code`) ─▶ run, with an Activation for each call

Compiling resolves the names of variables to slots, and the declared types.  SQL is parsed when it first runs.  The generated source has
the control flow, assignments and expressions.  It calls ordinary functions for the other statements.

Not here: parsing (`sql.parse.plpgsql`); rights, settings and the depth of calls (`dsdb.sql.routines.invoke`).
"""
