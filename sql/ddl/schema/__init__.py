"""Changes of schemas, roles and rights.  Start with `ddl_plan`."""
