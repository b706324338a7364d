"""The steps that write rows.  Start with `steps`."""
