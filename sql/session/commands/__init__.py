"""The statements and built-in functions that act on a session, on its transaction, or on other sessions."""
