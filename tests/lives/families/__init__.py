"""One file for each family of features, with its kinds of steps and its commands.  `machine` imports every file here."""
