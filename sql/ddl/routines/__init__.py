"""Functions, procedures, aggregates and operators as objects of the catalogue.  Their bodies run in `dsdb.sql.routines`."""
