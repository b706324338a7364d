"""Estimates the rows of leaves, by the statistics and samples of their tables."""
