# The manual as a site: `make docs` builds it into build/site.
site_name: dsdb
site_dir: build/site
strict: true
use_directory_urls: false  # so that the files also open without a web server
theme:
  name: mkdocs
  highlightjs: false  # it would be loaded from another site
  navigation_depth: 3
markdown_extensions:
  - toc: {permalink: true}
plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [.]
          options:
            extensions: [docs/site_hook.py]
            docstring_style: null
            heading_level: 3
            show_root_heading: true
            show_source: false
            show_if_no_docstring: true
            separate_signature: true
            show_signature_annotations: true
            members_order: source
            filters: ["!^_"]
hooks: [docs/site_hook.py]
exclude_docs: |
  site_hook.py
  __pycache__/
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
nav:
  - Overview: README.md
  - Tutorial: guides/tutorial.md
  - Coming from PostgreSQL: guides/postgresql.md
  - Guides:
      - Applications and tools: guides/applications.md
      - Python: guides/python.md
      - Django: guides/django.md
      - SQLAlchemy: guides/sqlalchemy.md
      - Data frames: guides/data-frames.md
      - Analytics on a cluster: guides/analytics.md
      - Large results: guides/large-results.md
      - A notebook: guides/notebook.md
      - Slow queries: guides/slow-queries.md
      - Several regions: guides/regions.md
      - Routing tenants: guides/tenants.md
      - Moving data: guides/data.md
      - Changefeeds: guides/changefeeds.md
      - Subscriptions: guides/subscriptions.md
      - Publications: guides/publications.md
      - Testing with pytest: guides/pytest.md
  - Deployment:
      - A production cluster: operations/production.md
      - Starting nodes: operations/deployment.md
      - systemd, Docker, Kubernetes: operations/services.md
      - Hosts, HAProxy, PgBouncer: operations/proxies.md
      - Sizing: operations/sizing.md
      - All cores: operations/cores.md
      - TLS: operations/tls.md
      - Security: operations/security.md
      - Functions in Python: operations/python-functions.md
  - Operations:
      - Overview: operations/README.md
      - Console: operations/console.md
      - Shell: operations/shell.md
      - Monitoring: operations/monitoring.md
      - Jobs, sessions and locks: operations/jobs.md
      - Adding and removing nodes: operations/nodes.md
      - Ranges and placement: operations/ranges.md
      - Disk and memory: operations/resources.md
      - Backups: operations/backups.md
      - Copies of a database: operations/copies.md
      - Upgrades: operations/upgrades.md
      - Overload: operations/overload.md
      - Failures: operations/failures.md
      - Damaged data: operations/damaged-data.md
  - Reference:
      - The dsdb command: operations/commands.md
      - Settings: operations/settings.md
      - Python API: reference/python.md
      - SQL: sql/README.md
      - Queries, writes and cursors: sql/queries.md
      - DuckDB's dialect: sql/duckdb.md
      - Transactions and isolation: sql/transactions.md
      - Locks: sql/locks.md
      - Notifications: sql/notifications.md
      - Scheduled SQL: sql/scheduled.md
      - Historical reads: sql/past.md
      - Tables: sql/tables.md
      - Indexes: sql/indexes.md
      - Schema changes: sql/schema-changes.md
      - Query plans: sql/plans.md
      - Types: sql/types.md
      - dsdb's own statements: sql/statements.md
      - dsdb's own functions: sql/own-functions.md
      - Functions and operators: sql/functions.md
      - Routines and triggers: sql/routines.md
      - Functions in Python: sql/python.md
      - Your own aggregates, operators and casts: sql/aggregates.md
      - Collations: sql/collations.md
      - Large objects: sql/large-objects.md
      - SQL/JSON: sql/json.md
      - Text search: sql/search.md
      - Vectors: sql/vectors.md
      - Range types: sql/ranges.md
      - Exclusion constraints: sql/exclusion.md
      - Partitions: sql/partitions.md
      - Inheritance and rules: sql/inheritance.md
      - Extensions: sql/extensions.md
      - System tables: sql/system-tables.md
      - Smaller differences: sql/differences.md
      - Absent from dsdb: sql/absent.md
      - Benchmarks: benchmarks.md
      - Limits: limits.md
  - Release notes: releases.md
  - Internals:
      - Architecture:
          - Overview: internals/README.md
          - Connections: internals/network.md
          - Queries: internals/queries.md
          - The optimiser: internals/optimiser.md
          - Tables: internals/tables.md
          - Transactions: internals/transactions.md
          - Coordinator: internals/coordinator.md
          - Store: internals/store.md
          - Storage: internals/storage.md
          - Logical replication: internals/replication.md
      - The rules of transactions:
          - Overview: internals/rules.md
          - Reads and commits: internals/rules-commits.md
          - Isolation, locks and versions: internals/rules-isolation.md
          - The catalogue and SQL objects: internals/rules-sql.md
          - Optimisations: internals/rules-optimisations.md
      - Decisions:
          - Overview: decisions/README.md
          - Transactions: decisions/transactions.md
          - Cluster: decisions/cluster.md
          - Storage: decisions/storage.md
          - Queries: decisions/queries.md
          - SQL and the catalogue: decisions/sql.md
          - Low-level optimisations: decisions/low-level.md
          - Dependencies: decisions/dependencies.md
      - Working on dsdb: internals/contributing.md
      - Testing: internals/testing.md
      - Glossary: glossary.md
