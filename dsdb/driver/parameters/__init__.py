"""Forms of parameters: names, template strings, and many rows for one statement."""
