"""Regular expressions: `options` and `classes` are parts of their syntax, `translation` reads it, and `matchers` runs the result."""
