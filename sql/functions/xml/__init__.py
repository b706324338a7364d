"""The functions of XML: `constructors` make values, and `paths` search them."""
