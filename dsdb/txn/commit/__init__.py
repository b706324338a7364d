"""The commit at the gateway.  Start with `committer`; `delegated` and `staged` build its requests."""
