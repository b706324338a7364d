"""Defines, alters, drops and shows the objects of the catalogue.  Start with `core.objects` and `core.plan`.

A file or folder has all about one kind of object: its class, its statements and its SQL text.  Each line imports only lower ones:

    planning, dump, generic, roles    the statements that concern all kinds
    statement_ways                    whether a statement is one commit, runs online, or needs a transaction
    graph                             the list of kinds, and the dependencies between objects
    databases, schemas, views, types, collations, text_search, extensions, publications, tablespaces and so on
    tables                            with columns, constraints, indexes, partitions, triggers, policies and online changes
    routines, sequences
    core                              the interface of kinds, and what every change does: checks, locks, CASCADE

A kind that must look at other kinds gets the graph from `planning`, as a `core.objects.DependencyGraph`.
"""
