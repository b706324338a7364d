"""Sessions over the native protocol (`dsdb.protocol`).

`handshake` opens a session, `connection` runs its statements, `inputs` reads tables that a client sends with a statement, and `answer`
encodes results and errors.
"""
