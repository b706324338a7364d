"""Stored expressions and queries: DEFAULT, CHECK, generated columns, indexes, policies and views.

    statement ─ storing ─▶ stored text (`dsdb.sql.catalog.stored.texts`) ─ reading ─▶ tree for the binder
                                                                          └ deparse ─▶ SQL for people, tools and dumps

`definitions.stored_texts` resolves names, and all that depends on the creating session.  All texts come from `printer`.
"""
