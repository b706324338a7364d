"""Reads and writes files of rows: csv, JSON lines, PostgreSQL's text format, Parquet and Arrow.

Start with `row_files`, which opens any of them, and `text_rows`, which parses text files for a table.  `writing` writes results.
"""
