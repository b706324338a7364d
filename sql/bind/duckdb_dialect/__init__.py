"""Translates sqlglot's trees of DuckDB's dialect to dsdb's SQL, which the binder then takes like any client's.

    statements ─▶ queries ─▶ sources, reshaping ─▶ expressions ─▶ calls ─▶ macros, functions ─▶ nested, signatures ─▶ values
        └─▶ definitions

It resolves names and derives types by DuckDB's rules, because both decide what an expression means.

Invariants:
- A translation gives DuckDB's values and column names, or an error.  A node, cast or overload without a rule is refused.
- It grants nothing: the binder checks the privileges and policies of the translated text.
- It does no I/O.  It raises a `QuestionError` for the columns of a table or the values of a PIVOT, and is repeated with the answer.
"""
