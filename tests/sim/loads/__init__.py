"""Whole nodes under a steady load, or none: where ranges and leases go, and how many messages and syncs the statements cost."""
