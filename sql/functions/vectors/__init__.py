"""The functions and operators of pgvector."""
