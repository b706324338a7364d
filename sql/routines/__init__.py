"""Functions and procedures in SQL, PL/pgSQL and Python.  Start with `invoke`, then `frame`, which is all that a body can do."""
