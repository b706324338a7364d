"""Reads and writes SQL text without parsing it."""
