"""Parses SQL text into statements.  Start with `parser.parse_statements`.  Each line imports only those below it.

parser                  splits a text, and parses each statement
commands                the table of the statements other than queries and changes of rows
schema                  CREATE, ALTER and DROP of objects
admin, rights, transfer, plpgsql
session                 transactions, settings, cursors, calls
object_names, phrases   parts that many statements have
dialect                 the one parser that all of these use: names, types, expressions, queries, writes
cursor, tokenizer       tokens, and a position among them
"""
