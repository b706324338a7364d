"""Runs statements: queries, changes of rows, schema changes, SHOW and SET, COPY and imports.

    executor = StatementExecutor(services)                              one for each node
    for statement in await executor.prepare_in_thread(text):
        result = await executor.run(session, statement, parameters)
        ...                                                             read result.batches before the next statement

Start with `executor`, which runs a statement from its text to its commit, then `planning`, which lists the plan of each kind of
bound statement.  `services` has what all plans use.  No module reads a parse tree.
Only SqlErrors leave this package, also while a result is streamed.
"""
