"""Divides a query for the engine between its leaves and the gateway, without the values of parameters.  Start with `select`."""
