"""Sequences: one node hands out values (`issuer`) to all (`client`); nextval and its relatives (`functions`); DDL and SHOW SEQUENCES."""
