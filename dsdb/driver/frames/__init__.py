"""Results as data frames and streams of Arrow batches, and what data frame libraries and notebooks ask of connections and cursors."""
