"""Estimates rows, by the statistics and samples of tables."""
