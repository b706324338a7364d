"""Notifications for a connection that has run LISTEN: `for notify in connection.notifies(): …`

Invariants:
- Notifications are returned once, in the order of their commits, also those that arrived during a statement.
- A lost session no longer listens, and the driver does not LISTEN again by itself, because notifications may have been missed.  `notifies`
  raises an error until the next LISTEN.  If it was not called, the next statement raises that error instead of running.
"""
