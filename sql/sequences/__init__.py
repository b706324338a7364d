"""Sequences: one node hands out values (`issuer`) to all (`client`)."""
