"""Large queries on one node and on several, beside DuckDB."""
