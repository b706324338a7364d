"""The rows of schema `system`, which shows the cluster.  Start with `tables`."""
