"""Divides a query for DuckDB between its leaves and the gateway, without the values of parameters.  Start with `select`."""
