"""Compares an earlier release with this code."""
