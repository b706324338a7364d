"""What all schema changes share: the interface of objects, the plan, the checks of rights, locks and CASCADE.  Start with `objects`."""
