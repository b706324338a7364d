"""Reads and mends what released versions stored, and keeps their nodes from what they cannot read.  Start with `catalog_format`."""
