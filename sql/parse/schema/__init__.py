"""The statements that create, alter and drop the objects of the catalogue."""
