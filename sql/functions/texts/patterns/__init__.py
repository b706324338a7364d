"""Regular expressions, with PostgreSQL's meaning.

    text ─ `syntax` ─▶ `nodes` ─┬─ `translation` ─▶ RE2 or `regex` finds the match ──────────┬─▶ `matchers`
                                └─ `automata` find it for large patterns, and its `groups` ──┘

`options` and `classes` are parts of the syntax.  `perl_order` proves that DuckDB's RE2 needs no correction for a pattern.
"""
