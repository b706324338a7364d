"""Functions of texts, bytes and bits.  Start with `strings`."""
