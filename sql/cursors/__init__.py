"""DECLARE, FETCH, MOVE and CLOSE.  Start with `statements`.  The session owns the open cursors (`dsdb.sql.session.state.cursors`)."""
