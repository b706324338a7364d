"""Shows definitions as SQL, for dumps and clients.  Start with `display`."""
