"""Attempts that read speculatively at this node's replicas, and have the commit check them (rules 65 and 66)."""
