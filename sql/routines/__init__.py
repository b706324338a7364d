"""The bodies of functions and procedures in SQL, PL/pgSQL and Python.  Start with `invoke`."""
