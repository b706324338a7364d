"""`dsdb migrate`: moves a running PostgreSQL database to dsdb by logical replication, and back.  It uses only SQL on both servers.

    command, actions       the options, and the steps that each one runs
    check                  what would not move; `values` scans rows for it, and `routines` reads functions
    loading                roles, database and schema, from `definitions` and `schema`
    stream, publication    a publication, its slot and its subscription; which tables the publication lists
    uncarried              what logical replication does not carry: sequences, large objects, materialized views, unlogged tables
    checksums              compares tables while one side is being written
    answer, outline        may I switch now?  notices changed definitions
    roles, role_facts      compares and carries roles, passwords, settings and rights
    switch, write_freeze   moves the writes from one server to the other; keeps writers out of a database
    migration, servers     the state, which the target database keeps; connections
    relations, progress    lists of tables and columns; bars

The *leader* is the server that applications write to, and the *follower* is the other one.  PostgreSQL leads until the switch.
"""
