"""Sequences: the values that a node has reserved (`value_blocks`), nextval and its relatives (`functions`), and SHOW SEQUENCES."""
