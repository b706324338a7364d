"""The statements that show and administer the cluster, its ranges and its statistics."""
