"""Changes of tables: what the functions diff() and changes() return, and what streams of changes send.

Start with `table_changes`, then `table_history`.
"""
