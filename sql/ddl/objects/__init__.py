"""One class for each kind of object in the catalogue: its names, owner, dependencies and definition.  Start with `catalog_object`."""
