"""Functions of rows as values.  Start with `general`; `duckdb` says how DuckDB calls them."""
