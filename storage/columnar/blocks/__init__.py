"""Reads and writes of whole blocks, through the caches.  Start with `block`."""
