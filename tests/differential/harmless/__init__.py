"""Changes of a statement that must change its answer only as they do in PostgreSQL."""
