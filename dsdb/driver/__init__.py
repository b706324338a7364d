"""The Python driver (PEP 249).  It uses blocking sockets, has one session per connection, and can return results as Arrow.

    connect ▸ connection ▸ cursor ▸ results        the objects that users call
    wire                                           a socket that sends and receives messages
    adapt, values                                  Python values to wire values, and back
    giving, tables, copying                        tables and files that the client sends
    partitions                                     results in parts for other processes, and lazy frames
    typeobjects                                    PEP 249's type objects; its exceptions are in `dsdb.errors`

Start with `connection`.  The driver imports only `dsdb.protocol`, `dsdb.files` and parts of `dsdb.sql`.  It loads the code of a node only
for an embedded database.
"""

from dsdb.driver import errors  # noqa: F401 (in released versions, `import dsdb` made it an attribute)
