"""The timed work that leases need: ticks and elections, renewals of support, closed timestamps, low waters and handovers.

Start with `ticker`.  It rests on `dsdb.store.shared.liveness`.
"""
