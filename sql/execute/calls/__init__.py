"""The frame, settings and savepoints of a running routine or trigger.  Start with `frame`."""
