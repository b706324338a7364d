"""How statements take advisory locks and table locks, and wait for them.  `dsdb.sql.locks` stores the locks."""
