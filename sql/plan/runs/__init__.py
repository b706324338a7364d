"""Prepares and prints the stages of one run in DuckDB, by its parameters and estimates.  `dsdb.sql.plan.strategy` chooses among them."""
