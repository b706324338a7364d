"""Composite types: their statements (`statements`), and what follows when the fields of a row type change (`row_changes`)."""
