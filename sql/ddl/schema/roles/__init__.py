"""Runs the statements about roles, rights and policies."""
