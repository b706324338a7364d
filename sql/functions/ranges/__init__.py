"""Functions, operators and aggregates of ranges and multiranges.  One overload serves all range types (`signatures`)."""
