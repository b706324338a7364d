"""What EXPLAIN prints.

operators ─▶ nodes in PostgreSQL's words (`nodes`, with `scalars`; DuckDB's node has `stages`) ─▶ text or JSON (`formats`)

stages.py         the stages of a strategy, with their `spans`
stage_lines.py    their counts after a run (`report`), their lines and their JSON
"""
