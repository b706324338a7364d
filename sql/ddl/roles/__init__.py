"""Roles, their rights, and the objects that they own.  Start with `statements`."""
