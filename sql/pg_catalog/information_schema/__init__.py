"""The rows of schema `information_schema`.  Start with `tables`."""
