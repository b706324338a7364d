# The manual as a site: `make docs` builds it into build/site.
site_name: dsdb
site_dir: build/site
strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
nav:
  - Coming from PostgreSQL: postgresql.md
  - Guides:
      - Moving data: data.md
      - Changefeeds: changefeeds.md
  - Deployment:
      - Starting nodes: deployment/README.md
      - systemd, Docker, Kubernetes: deployment/services.md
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
      - Functions and operators: sql-functions.md
      - Routines and triggers: routines.md
      - Collations: collations.md
      - Text search: search.md
      - Vectors: vectors.md
      - Range types: ranges.md
      - Extensions: extensions.md
      - System tables: system-tables.md
      - Benchmarks: benchmarks.md
      - Glossary: glossary.md
