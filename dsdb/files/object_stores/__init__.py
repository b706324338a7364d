"""What S3 and other object stores need beyond a file system: shared `clients`, large `downloads`, complete `uploads`, and `retries`."""
