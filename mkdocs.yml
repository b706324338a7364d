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
  - Tutorial: tutorial.md
  - Coming from PostgreSQL: postgresql.md
  - Guides:
      - Applications and tools: applications.md
      - Django: guides/django.md
      - SQLAlchemy: guides/sqlalchemy.md
      - Data frames: guides/data-frames.md
      - Slow queries: guides/slow-queries.md
      - Moving data: data.md
      - Changefeeds: changefeeds.md
      - Subscriptions: subscriptions.md
      - Publications: publications.md
      - Testing with pytest: guides/pytest.md
  - Deployment:
      - Starting nodes: deployment/README.md
      - systemd, Docker, Kubernetes: deployment/services.md
      - Hosts, HAProxy, PgBouncer: deployment/proxies.md
      - All cores: deployment/cores.md
  - Operations:
      - Running a cluster: operations.md
      - Backups: backups.md
      - Monitoring: monitoring.md
      - Console: console.md
      - Upgrades: upgrades.md
      - Security: security.md
  - Reference:
      - Python API: python.md
      - SQL: sql.md
      - dsdb's own statements: statements.md
      - Functions and operators: sql-functions.md
      - Routines and triggers: routines.md
      - Your own aggregates and operators: aggregates.md
      - Collations: collations.md
      - Large objects: large-objects.md
      - SQL/JSON: json.md
      - Text search: search.md
      - Vectors: vectors.md
      - Range types: ranges.md
      - Exclusion constraints: exclusion.md
      - Partitions: partitions.md
      - Extensions: extensions.md
      - System tables: system-tables.md
      - Absent from dsdb: absent.md
      - Benchmarks: benchmarks.md
      - Limits: limits.md
  - Internals:
      - Architecture:
          - Overview: architecture/README.md
          - Connections: architecture/network.md
          - Queries: architecture/queries.md
          - The optimiser: architecture/optimiser.md
          - Tables: architecture/tables.md
          - Transactions: architecture/transactions.md
          - The rules of transactions: architecture/rules.md
          - Coordinator: architecture/coordinator.md
          - Store: architecture/store.md
          - Storage: architecture/storage.md
      - Decisions:
          - Overview: decisions/README.md
          - Transactions: decisions/transactions.md
          - Cluster: decisions/cluster.md
          - Storage: decisions/storage.md
          - Queries: decisions/queries.md
          - Dependencies: decisions/dependencies.md
      - Working on dsdb: contributing.md
      - Testing: testing.md
      - Glossary: glossary.md
