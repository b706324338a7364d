"""The kinds of descriptors that the catalogue stores in one common way."""
