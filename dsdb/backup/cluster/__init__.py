"""Backups of the whole cluster: an ordinary backup of each database, all of one timestamp, and a manifest with roles and settings.

    DIR/backup.json             roles, settings, and the list of databases; written last
    DIR/database-7-…/           the backups of a database, full and incremental
    DIR/0001/backup.json        the same for the first incremental backup, with all versions of roles and settings

`contents` reads them, `writing` runs BACKUP CLUSTER, and `restoring` runs RESTORE CLUSTER.  `duties` adds schedules, changefeeds and
placement to both.

Not here: the bounds of ranges.  The restored tables are split anew.
"""
