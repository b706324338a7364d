"""What follows the outcome of a transaction: resolving its intents and removing its record, by its gateway or by others."""
