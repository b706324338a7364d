"""Reads and writes files of rows, locally or in object stores: csv, JSON lines, PostgreSQL's text format, xlsx, Parquet and Arrow.

Clients, backups and changefeeds use it.  Start with `row_files`, which opens any such file, and `text_rows`, which parses text files for a
table.  `writing` writes results, and `locations` resolves paths and URLs.
"""
