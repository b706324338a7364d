"""Reads of the past: AS OF SYSTEM TIME, the earlier versions of a table, and the changes of its rows."""
