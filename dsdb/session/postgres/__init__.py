"""Sessions over PostgreSQL's protocol (`dsdb.protocol.postgres`).

`handshake` opens a session, `connection` handles its messages, `prepared`, `parameters` and `portals` have its statements, their
parameters and their rows, and `copying` serves COPY.
"""
