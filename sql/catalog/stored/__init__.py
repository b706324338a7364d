"""The expressions, queries and enum types in descriptors, as far as they need no parser.  `dsdb.sql.bind.stored` does the rest."""
