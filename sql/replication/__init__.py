"""Logical replication within SQL: a publisher's `slots`, and the writes that `apply` a subscriber's changes."""
