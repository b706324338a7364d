"""Changes of a range's descriptor, as its leaseholder runs them: `split`, `merge` and `replica_changes`."""
