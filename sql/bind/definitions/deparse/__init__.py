"""Deparses stored definitions to SQL, for dumps and clients, as PostgreSQL's ruleutils does.  Start with `display`."""
