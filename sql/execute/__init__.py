"""Runs statements.  Its folders are floors, from `statements` at the top down to `connection` (tests/house_rules.py has their order)."""
