"""Parts of the statements that define tables: the actions of ALTER TABLE, and the clauses about storage."""
