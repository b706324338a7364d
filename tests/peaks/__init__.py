"""The search for statements and jobs whose memory grows with their rows."""
