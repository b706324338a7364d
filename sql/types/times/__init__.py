"""Reads and prints dates, times, intervals and time zones."""
