"""Carries notifications from the transaction that commits them to the listeners of all nodes (rule 45).

`sending`    the commit writes them as one row of the system range (`rows`), and announces that to all nodes
`delivery`   each node with listeners reads the new rows: after an announcement, and on a timer in case that was lost
`removal`    the leaseholder of the system range clears old rows
"""
