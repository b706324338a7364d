"""Inverted indexes (USING gin): a row has an entry for each part of a value, such as a key of a document or a word of a text.

Start with `operator_class`.  Importing this package registers all classes.
"""
