"""Shows the catalogue as PostgreSQL's clients know it: the tables of schema `pg_catalog` and the functions that belong to them."""
