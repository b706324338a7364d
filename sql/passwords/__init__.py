"""Checks passwords, and hides them in texts."""
