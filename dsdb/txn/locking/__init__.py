"""Waits between transactions, seen from the gateway: its row locks, and the search for deadlocks across nodes."""
