"""Mathematical functions, and the formats of numbers."""
