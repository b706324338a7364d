"""The built-in types, a file for each family.  `TypeDefinition` says what such a file contains."""
