"""`Connection.create_function`: makes a CREATE FUNCTION of a Python function.

    type hints ─▶ SQL types, conversions ─────────┐
                                                  ├─▶ `definition`
    source text ─▶ `shipping` adds what it uses ──┘

Invariants:
- Only source text is sent, never a pickle or byte code.  So the stored function can be read, dumped, and run by another Python.
"""
