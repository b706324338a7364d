"""SHOW, ANALYZE, and the statements about backups, changefeeds, subscriptions and the cluster.  Start with `show`."""
