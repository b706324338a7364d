"""Full-text search.

    text ─tokens─▶ words, numbers, URLs, … ─dictionaries─▶ lexemes ─conversion─▶ TSVECTOR, TSQUERY ─▶ matching, ranking, headlines

Invariants:
- Tables and indexes store lexemes, so a configuration never changes those of a text.

Not here: the types (`dsdb.sql.types.search`), and the index (`dsdb.sql.table.inverted.tsvector`).
"""
