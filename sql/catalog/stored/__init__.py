"""The expressions and queries in descriptors, as far as they can be handled without a parser.  `dsdb.sql.bind.stored` does the rest."""
