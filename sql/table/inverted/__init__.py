"""Inverted indexes (USING gin): a row has an entry for each part of a value, such as a key of a document or a word of a text.

    operator_class     the interface; start here
    jsonb, hstore, ltree, ranges, scalars, shapes, trigrams, tsvector     the classes
    classes            finds them by name
    stored_entries     their entries as keys

Not here: choosing an index (`dsdb.sql.plan.access.inverted_paths`), and reading it (`dsdb.sql.execute.operators.inverted_search`).
"""
