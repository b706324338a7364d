"""Everyday SQL: the statements that Django and SQLAlchemy send for a shop, and pgbench and sysbench, beside PostgreSQL."""
