"""The statements about roles, their rights, and row-level security policies."""
