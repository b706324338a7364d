"""Calls of functions and procedures, and the statements that they run.

statement ─▶ `invoke` ─▶ a language's compiled body ─▶ `frame` ─▶ `runner` ─▶ nested statement ─▶ `invoke` ─▶ …
"""
