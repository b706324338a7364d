"""Owns the rows of tables: how they and their index entries are stored, and how they are written.

    table_rows     row ⇄ key and value, for one index of a table
    index_table    an index as a table of its own, whose rows are the entries
    inverted       the operator classes of inverted indexes, which `inverted_entries` applies to rows
    writer         old and new rows ─▶ all keys that change

All statements make their keys by `writer.TableWriter`, and decode rows by `table_rows.TableRows`.
"""
