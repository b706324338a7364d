"""The virtual tables, and the functions that read the catalogue.  Start with `virtual_tables`.

    functions                                pg_get_indexdef(), has_table_privilege() and the like
    virtual_tables, row_cache                give a statement the rows of a table, and cache them
    system, information_schema, postgres     make the rows of one schema each; `postgres` those of pg_catalog
    reg_types, redaction, catalog_view       names for oids, what a user may not see, and the objects of a database

Not here: the columns of the tables (`dsdb.sql.catalog.virtual`), and dumps (`dsdb.sql.ddl.dump`).
"""
