"""The kinds of objects in the catalogue: one class for each says how it is found, named, depended on, changed, removed and dumped."""
