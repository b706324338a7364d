"""PL/pgSQL: compiles a parsed body to closures, which run its SQL through a `Frame`.

    Program ─▶ compile, once ─▶ CompiledStatement, a closure for each statement ─▶ run, with an Activation for each call

Compiling resolves the names of variables to slots, and the declared types.  A piece of SQL is parsed when it first runs.

Not here: parsing (`sql.parse.plpgsql`); rights, settings and the depth of calls (`dsdb.sql.routines.invoke`).
"""
