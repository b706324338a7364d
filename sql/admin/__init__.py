"""SHOW, ANALYZE, schedules, changefeeds and commands for the cluster.  Start with `show`."""
