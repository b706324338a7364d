"""What EXPLAIN prints.

operators ─▶ nodes in PostgreSQL's words (`nodes`, with `scalars`; DuckDB's node has `stages`) ─▶ text or JSON (`formats`)
"""
