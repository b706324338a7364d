"""Stored expressions and queries: DEFAULT, CHECK, generated columns, indexes, policies and views.

    statement ─ writing ─▶ stored text (`dsdb.sql.catalog.stored.texts`) ─ reading ─▶ tree for the binder
                                                                          └ showing ─▶ SQL for people, tools and dumps

`writing` resolves everything that depends on the creating session or on names.  All texts come from one printer (`printer`).
"""
