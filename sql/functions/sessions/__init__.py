"""Functions that need their session: they read it and its catalogue (`catalog_functions`), or they have `effects`."""
