"""Shows what fills the memory of a node under a long mixed load, and whether it levels off."""
