"""Users' types: enums, composite types, domains and ranges.  Start with `objects`."""
