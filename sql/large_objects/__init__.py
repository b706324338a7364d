"""Large objects: their functions and statements, which run nested statements on the tables of `dsdb.sql.catalog.large_objects`.

functions    lo_open, loread and the others, with the descriptors of a transaction
statements   ALTER, COMMENT and GRANT, and the part of REASSIGN OWNED, DROP OWNED and DROP ROLE
pages        the bytes of an object
store        the objects, their rights, and the creation of the tables
"""
