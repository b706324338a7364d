"""Functions of rows as values.  Start with `general`; `engine` says how the engine calls them."""
