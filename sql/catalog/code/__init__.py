"""Descriptors of users' code: functions, procedures and triggers."""
