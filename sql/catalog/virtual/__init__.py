"""The names and columns of the virtual tables."""
