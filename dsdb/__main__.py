"""`python -m dsdb`: the same as the `dsdb` command."""

from dsdb.cli.main import main

if __name__ == "__main__":
    main(prog_name="dsdb")
