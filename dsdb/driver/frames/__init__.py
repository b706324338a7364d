"""Results as data frames and streams of Arrow batches, and the ADBC interface that pandas uses."""
