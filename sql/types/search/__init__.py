"""The values of full-text search.

    documents         TSVECTOR: lexemes with their positions
    queries           TSQUERY: a tree of lexemes and operators
    query_syntax      reading queries from texts
    configurations    REGCONFIG: the languages

Not here: making values from texts, matching and ranking (`dsdb.sql.functions.search`).
"""
