"""Approximate search for the rows whose vectors are nearest to a given one.

    block ─▶ a signature of 64 bytes for each vector ─▶ a probable lower bound of each distance       (`signatures`)
                                                      ─▶ exact distances where that beats the best rows so far   (`distances`, `search`)
    rows over blocks, the txn's own writes            ─▶ exact distances

Signatures are only cached.  They follow from a block, so no write maintains them, and no store keeps them (docs/decisions/queries.md).
"""
