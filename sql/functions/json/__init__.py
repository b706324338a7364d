"""Functions and operators of JSON and JSONB.  Start with `operators`, which defines the most used ones."""
