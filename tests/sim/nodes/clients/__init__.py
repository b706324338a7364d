"""The clients of the simulation of whole nodes.  `node_clients` has the model of their results; each other module exercises one feature."""
