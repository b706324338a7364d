"""Triggers: their definitions, their calls, and the queue in which AFTER triggers and constraints wait."""
