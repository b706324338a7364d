"""Benchmarks.  `make bench` compares dsdb with other databases; each of the other modules below answers one question.

__main__ ─▶ run ─▶ sides/*                   start the servers, load the tables
             ├──▶ workloads ▸ turns ▸ clients     slices by turns: A B C, A B C, …
             ├──▶ starting                        start to first answer, import, idle servers
             └──▶ results ▸ report ▸ table        medians, ratios, and the table in docs/benchmarks.md

tpch, lineitem, planning, mixed, heavy       analytical queries, scans, planning; effects on other statements
first_runs                                   statements that no cache knows, beside another commit
ingest, folding, backups                     bulk load; folding into columnar blocks; backup and restore
disk                                         how soon the disk of dropped and deleted rows is free
large_table                                  one table of 50,000,000 rows, from its load to DROP
queue                                        a table of jobs, while its history grows
scale_out, tpcc                              what more nodes add under four loads; TPC-C beside PostgreSQL
failover, join, ranges                       nodes that die or join, very many ranges
lag, tls                                     event-loop lag under full load; the cost of TLS
"""
