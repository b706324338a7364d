"""The context of a running plan.  Start with `execution`."""
