"""PostgreSQL's grammar of types, expressions, queries and writes.

    tokens ─▶ `grammar.Parser` ─▶ a tree of sqlglot's nodes and of those in `nodes`

The parser is a stack of classes, each of which adds productions:

    `dsdb.sql.parse.cursor` ▸ types ▸ calls ▸ operands ▸ json_syntax ▸ expressions ▸ sources ▸ queries ▸ grammar (writes)

A production starts at the cursor, stops at the first token that is not its own, and returns a finished tree.

Invariants:
- Every token counts: a production never skips a token that it does not know, and takes each clause once.
- Names are in lower case unless they were quoted.
- Names, literals, parameters and calls carry the offsets of their token, counted from 0.
- Each form that PostgreSQL lacks has the comment "Lenient", and is listed in docs/sql/queries.md.
"""
