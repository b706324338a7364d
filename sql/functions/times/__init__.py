"""Functions of dates, times and intervals.  Start with `general`."""
