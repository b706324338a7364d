"""The stored rows of jobs, one module for each kind, and the `claims` by which nodes own them.  `dsdb.jobs` runs the jobs."""
