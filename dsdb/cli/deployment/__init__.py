"""What a node needs under a service manager: options from a file and the environment, its log, and `dsdb init`."""
