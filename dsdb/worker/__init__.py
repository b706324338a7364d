"""The program of a worker process, which runs functions in Python for a node: `python -m dsdb.worker`.

    __main__ ─▶ channel: the messages of `dsdb.sql.python.messages`
                 ├─ calls: plpython3u ─▶ plpy, values
                 └─ arrays: plpyarrow

It is no sandbox: a function can do all that the node's user of the operating system can.
"""
