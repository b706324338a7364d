"""Binds the calls of users' functions and procedures, and the bodies of those in SQL.

parsed call ─ arguments ─▶ resolution (with polymorphism) ─▶ calls ─┬─ inlining ─▶ the body's expression or query
                                                                    └─▶ a node that the row executor awaits
"""
