"""Protocols for transactions and the cluster, which the node implements, and the values that pass through them."""
