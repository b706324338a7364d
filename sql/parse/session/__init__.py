"""The statements that concern one session: its transactions, settings, cursors, calls and channels."""
